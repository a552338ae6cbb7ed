#!/bin/sh
# Removes the directory of a job that is not running.
# shellcheck disable=SC2154 # See locate.sh.
[ -d "$base" ] || exit 0
exec 9>"$base/.lock"
flock 9
n=0
while :; do
  case $(systemctl show -p ActiveState -p Job "$unit.service") in
    *ActiveState=activ*|*ActiveState=deactiv*|*ActiveState=reload*|*Job=[1-9]*) ;;
    *) break ;;
  esac
  # It wrote its result and is about to end; systemd sees that a moment later.
  [ -s "$dir/rc" ] && [ $n -lt 1000 ] || exit 45
  n=$((n + 1))
  sleep 0.01
done
rm -rf -- "$dir"
