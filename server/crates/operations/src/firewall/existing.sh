#!/bin/sh
# Prints the rules that the firewall $1 already has. existing.rs reads them.
set -eu
if [ "$1" = ufw ]; then exec sed -n 's/^### tuple ### /ufw /p' /etc/ufw/user*.rules; fi

zones=$(firewall-cmd --list-all-zones)
for name in $(echo "$zones" | grep -oE 'ipset:[^ ]+' | sort -u); do
  firewall-cmd --ipset="${name#*:}" --get-entries | head -n 10000 | sed "s|^|ipset $name |"
done
echo "$zones"
