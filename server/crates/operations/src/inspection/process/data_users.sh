#!/bin/sh
# Prints the processes that have a file of a member's data open, apart from its own service. Fails if there are any.
# Arguments: the unit (empty for a container), the data directory and the WAL directory.
# Needs: find grep sort
unit=$1 member=$(readlink -m -- "$2/member") wal=$(readlink -m -- "$3")

is_own_service() {
  [ -n "$unit" ] || { grep -qx etcd "$1/comm"; return; }
  grep -qF "/$(systemctl show --property=Id --value -- "$unit")" "$1/cgroup"
}

exec 2>/dev/null
status=0
for descriptors in $(find /proc/[0-9]*/fd \( -lname "$member/*" -o -lname "$wal/*" \) -xtype f -printf '%h\n' | sort -u); do
  process=${descriptors%/fd}
  if is_own_service "$process" || grep -qzx QUORATE_INSPECTION=1 "$process/environ"; then continue; fi

  # A process that has ended meanwhile has no command line.
  if read -r name <"$process/comm" && grep -qa . "$process/cmdline"; then
    echo "$name (PID ${process#/proc/})"
    status=1
  fi
done
exit $status
