#!/bin/sh
# Prints the current and the saved firewall rules, and the remote clients of a port, as `key=value` lines.
# Follows units.sh, and changes nothing. Argument: the client port.

# Prints nftables files and the files that they include.
with_includes() (
  depth=$1
  shift
  cat "$@" </dev/null
  [ "$depth" -gt 0 ] && cd /etc || exit
  # shellcheck disable=SC2046 # An include can be a pattern.
  with_includes $((depth - 1)) $(sed -n 's/^[[:space:]]*include "\(.*\)".*/\1/p' "$@" </dev/null)
)
# Prints the allowances of firewalld's zones as rules. Each other packet is rejected.
zone_rules() {
  set -f
  while read -r key values; do
    # shellcheck disable=SC2086 # A list of words.
    list="{ $(printf '%s,' $values) }"
    case $key in
      target:) target=$values from='' ;;
      interfaces:) [ -z "$values" ] || [ "$target" != ACCEPT ] || echo "iifname $list accept" ;;
      sources:) [ -z "$values" ] || { from="saddr $list" && [ "$target" = ACCEPT ] && echo "$from accept"; } ;;
      services: | ports:) [ -z "$values" ] || echo "$from dport $list accept" ;;
      rule) echo "rule $values" ;;
    esac
  done
  echo reject
}
current_rules() {
  if systemctl is-active --quiet firewalld; then firewall-cmd --list-all-zones | zone_rules; else
    rules=$(iptables-save -t filter; ip6tables-save -t filter)
    printf '%s\n' "$rules"
    printf '%s\n' "$rules" | sed -n '/^-A \(KUBE\|cali\)/d; s/.*--match-set \([^ ]*\) src.*ACCEPT$/\1/p' | sort -u | xargs -rn 1 ipset save
    nft --stateless list ruleset
  fi
}
saved_rules() {
  if starts firewalld.service; then firewall-offline-cmd --list-all-zones | zone_rules; fi
  if starts nftables.service; then with_includes 3 /etc/nftables.conf /etc/sysconfig/nftables.conf; fi
  if starts netfilter-persistent.service || starts iptables.service; then cat /etc/iptables/rules.v[46] /etc/sysconfig/iptables; fi
  if grep -qx ENABLED=yes /etc/ufw/ufw.conf; then cat /etc/ufw/*.rules; fi
}
# Kubernetes and ban lists can add many thousands of other rules.
report() {
  sed -E '/^(-A |:)(KUBE-|cali|f2b)/d; /^table .* (kube-|cali|f2b|crowdsec).*\{$/,/^\}/d; /^\tchain (KUBE-|cali|f2b)/,/^\t\}/d' |
    head -n 10000 | sed "s/^/$1=/"
  echo
}
current_rules 2>/dev/null | report current
saved_rules 2>/dev/null | report saved

# Closed connections stay listed for a minute. A connection from the host's own address passes through loopback.
ss -Htn state connected "sport = :$1" | tr -d '[]' | while read -r _ _ _ own remote _; do
  remote=${remote%:*}
  [ "$remote" = "${own%:*}" ] || echo "client=${remote#::ffff:}"
done | sed '/=127\./d' | sort -u | head -n 1000
