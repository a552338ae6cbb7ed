#!/bin/sh
# The samplers of firewall rules. `rules::hosts::firewall::Ruleset` parses the output of each.
# shellcheck disable=SC2154 # See common.sh.

# Prints nftables files and the files that they include.
with_includes() (
  depth=$1
  shift
  cat "$@" </dev/null
  [ "$depth" -gt 0 ] && cd /etc || exit
  # shellcheck disable=SC2046 # An include can be a pattern.
  with_includes $((depth - 1)) $(sed -n 's/^[[:space:]]*include "\(.*\)".*/\1/p' "$@" </dev/null)
)
kernel_rules() {
  ! command -v iptables-save >/dev/null || { echo family ip; iptables-save; echo family ip6; ip6tables-save; } | grep -Ev '^(-A |:)(KUBE-|cali|f2b)'
  nft --stateless list ruleset
}
# Kubernetes and ban lists can add many thousands of other rules. Argument: further commands for sed.
without_generated() {
  sed -E '/^table .* (kube-|cali|f2b|crowdsec).*\{$/,/^\}/d; /^\tchain (KUBE-|cali|f2b)/,/^\t\}/d; '"$1" | head -n 10000
}
# firewalld rejects each packet that no zone admits.
zones() { "$1" --list-all-zones | sed 's/^/firewalld /' && echo reject; }

# Does not ask firewalld, which takes too much CPU for a routine inspection. Of a large set, only etcd's hosts are needed.
sample_kernel_rules() {
  command -v iptables-save >/dev/null || command -v nft >/dev/null || return 0
  key kernel_rules
  kernel_rules | without_generated "/^\t+ +[0-9a-f.:, ]+,\$/{/$hosts/!d}"
}

sample_active_rules() {
  key active_rules
  if systemctl is-active --quiet firewalld; then zones firewall-cmd; else
    rules=$(kernel_rules | without_generated '')
    printf '%s\n' "$rules"
    printf '%s\n' "$rules" | sed -n 's/.*--match-set \([^ ]*\) src.*ACCEPT$/\1/p' | sort -u | xargs -rn 1 ipset save | head -n 10000
  fi

  key clients
  # Closed connections stay listed for a minute. A connection from the host's own address passes through loopback.
  ss -Htn state connected "sport = :$client_port" | tr -d '[]' | while read -r _ _ _ own remote _; do
    remote=${remote%:*}
    [ "$remote" = "${own%:*}" ] || echo "${remote#::ffff:}"
  done | sed '/^127\./d' | sort -u | head -n 1000
}

sample_saved_rules() {
  key saved_rules
  {
    if starts firewalld.service; then zones firewall-offline-cmd; fi
    if starts nftables.service; then with_includes 3 /etc/nftables.conf /etc/sysconfig/nftables.conf; fi
    if starts netfilter-persistent.service || starts iptables.service; then cat /etc/iptables/rules.v[46] /etc/sysconfig/iptables; fi
    if grep -qx ENABLED=yes /etc/ufw/ufw.conf; then cat /etc/ufw/*.rules; fi
  } | without_generated '/^(-A |:)(KUBE-|cali|f2b)/d'
}

sample_ufw() { key managed_rules && sed -n 's/^### tuple ### /ufw /p' /etc/ufw/user*.rules || exit; }

sample_firewalld() {
  key managed_rules
  rules=$(firewall-cmd --list-all-zones) || exit
  for name in $(echo "$rules" | grep -oE 'ipset:[^ ]+' | sort -u); do
    firewall-cmd --ipset="${name#*:}" --get-entries | head -n 10000 | sed "s|^|firewalld ipset $name |"
  done
  echo "$rules" | sed 's/^/firewalld /'
}
