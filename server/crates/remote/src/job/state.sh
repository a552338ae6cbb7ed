#!/bin/sh
# Prints the state on the first line, followed by the end of the job's output.
# shellcheck disable=SC2154 # See locate.sh.
[ -d "$base" ] || { echo absent; exit 0; }
exec 9>"$base/.lock"
flock -s 9
[ -d "$dir" ] || { echo absent; exit 0; }
# A result from an earlier boot does not count, because the files that the job wrote may be lost.
if [ -e "$dir/boot" ] && [ "$(cat "$dir/boot")" != "$(cat /proc/sys/kernel/random/boot_id)" ]; then echo lost; exit 0; fi
if [ ! -e "$dir/rc" ]; then
  case $(systemctl show -p ActiveState -p Job "$unit.service") in
    *ActiveState=activ*|*ActiveState=deactiv*|*ActiveState=reload*|*Job=[1-9]*) echo running; exit 0 ;;
  esac
  [ -e "$dir/rc" ] || { echo lost; exit 0; }
fi
read -r rc <"$dir/rc"
echo "exited $rc"
tail -c 65536 -- "$dir/out" 2>/dev/null
exit 0
