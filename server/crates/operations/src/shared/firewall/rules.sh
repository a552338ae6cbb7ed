#!/bin/sh
# Opens or closes the rules in the remaining arguments, each PORT,SOURCE. `firewall` is "ufw" or "firewalld ZONE".
# A rule gets a file in `ledger` before it is added. A rule that existed already gets none, so it is never closed.
# Needs: grep
set -eu
verb=$1 firewall=$2 ledger=$3
shift 3
zone=--zone=${firewall#* } rules=$*

existing=''
case $verb:$firewall in
  open:ufw) existing=$(ufw show added) ;;
  open:*) existing=$(firewall-cmd --permanent "$zone" --list-rich-rules) ;;
esac
install -d -m 0700 "$ledger"
entry() { echo "$ledger/$(echo "$1" | tr / _)"; }

set --
for rule in $rules; do
  port=${rule%,*} source=${rule#*,} file=$(entry "$rule")
  case $source in *:*) family=ipv6 ;; *) family=ipv4 ;; esac
  text="rule family=\"$family\" source address=\"$source\" port port=\"$port\" protocol=\"tcp\" accept"
  [ "$firewall" != ufw ] || text="allow from $source to any port $port proto tcp"

  if [ "$verb" = open ] && ! printf %s "$existing" | grep -qF -- "$text"; then
    echo "$rule $firewall" >"$file"
    sync "$file" "$ledger"
  fi
  [ -e "$file" ] || continue

  # shellcheck disable=SC2086 # For ufw, the text is a list of words.
  case $verb:$firewall in
    open:ufw) ufw $text comment 'etcd, added by Quorate' ;;
    close:ufw) ufw delete $text ;;
    open:*) set -- "$@" "--add-rich-rule=$text" ;;
    close:*) set -- "$@" "--remove-rich-rule=$text" ;;
  esac
done

if [ $# -gt 0 ] && firewall-cmd --state >/dev/null 2>&1; then
  # A reload would discard the host's other runtime rules.
  firewall-cmd --permanent "$zone" "$@"
  firewall-cmd "$zone" "$@"
elif [ $# -gt 0 ]; then
  firewall-offline-cmd "$zone" "$@"
fi

[ "$verb" = close ] || exit 0
# After a power cut, a rule must not be back without its file.
for file in /etc/ufw /etc/ufw/*.rules /etc/firewalld/zones /etc/firewalld/zones/*; do [ ! -e "$file" ] || sync "$file"; done
for rule in $rules; do rm -f "$(entry "$rule")"; done
rmdir --ignore-fail-on-non-empty "$ledger"
