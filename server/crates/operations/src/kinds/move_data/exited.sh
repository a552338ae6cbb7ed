#!/bin/sh
# Succeeds if the etcd of the unit $1 has exited for good: systemd has given up, or each start fails. Changes nothing.
# A start that still runs or has timed out proves nothing, because etcd may be waiting for its peers.
unit=$1 first='' seconds=0
show() { systemctl show --property="$1" --value -- "$unit"; }
exited() { echo "etcd has exited and does not come back, so this member's move is rolled back" && exit 0; }

while [ $((seconds += 1)) -le 20 ]; do
  state=$(show ActiveState):$(show SubState):$(show Result):$(show Job) restarts=$(show NRestarts)
  case $state in
    # The unit is not being restarted, whatever ended it.
    inactive:*:) exited ;;
    *:timeout:*) break ;;
    failed:*:) exited ;;
  esac
  [ "$restarts" -lt $((${first:=$restarts} + 2)) ] || exited
  sleep 1
done

case $state in *:timeout:*) ;; activating:auto-restart*) exited ;; esac
echo "etcd may still start, so nothing is rolled back" >&2
exit 1
