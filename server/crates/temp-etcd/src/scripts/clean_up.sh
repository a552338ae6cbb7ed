#!/bin/sh
# Stops a unit, then removes the directories in the remaining arguments.
set -eu
unit=$1
shift
# 5: there is no such unit.
systemctl stop "$unit" 2>/dev/null || [ $? = 5 ]
systemctl reset-failed "$unit" 2>/dev/null || :
case $(systemctl show -p ActiveState "$unit") in
  *=active|*=activating|*=deactivating|*=reloading) echo "$unit is still running" >&2; exit 1 ;;
esac
rm -rf -- "$@" "/usr/local/lib/${unit%.service}"
rmdir -- "${1%/*}" 2>/dev/null || :
