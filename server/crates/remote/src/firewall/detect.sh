#!/bin/sh
# Prints "ufw", or "firewalld" and the zone that filters traffic to an address or name of this host.
name=$1

if firewall-cmd --state >/dev/null 2>&1; then
  address=$(getent ahosts "$name" | { read -r address _; echo "${address:-$name}"; })
  device=$(ip -o addr show to "$address" 2>/dev/null | { read -r _ device _; echo "$device"; })
  zone=$(firewall-cmd --get-zone-of-interface="$device" 2>/dev/null) || zone=$(firewall-cmd --get-default-zone)
  echo "firewalld $zone"
elif ufw status 2>/dev/null | grep -qx 'Status: active'; then
  echo ufw
fi
