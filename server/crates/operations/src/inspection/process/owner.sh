#!/bin/sh
# Prints the systemd unit or scope of the process $1, and systemd's properties of that unit.
unit=''
while IFS=: read -r id controllers path; do
  case $id:$controllers in 0: | *:name=systemd) ;; *) continue ;; esac
  # A unit can have its own groups below it.
  while [ -n "$path" ]; do
    case $path in *.service | *.scope) unit=${path##*/} && break ;; esac
    path=${path%/*}
  done
done <"/proc/$1/cgroup"
echo "$unit"
[ -z "$unit" ] || systemctl show --property=MainPID,UnitFileState -- "$unit"
