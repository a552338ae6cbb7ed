#!/bin/sh
# Tests whether a unit can keep its files in the directory $1, which need not exist yet. Changes nothing.
# The other arguments are the options of systemd-run that give a process the unit's user and sandbox.
# Exits with 3 if it cannot, and with 4 if the test did not run. The reason is the last line of stderr.
# Needs: findmnt grep systemd-run
export LC_ALL=C
refuse() { echo "$1" >&2; exit 3; }
directory=$1 existing=$1
shift
while [ ! -e "$existing/." ]; do existing=${existing%/*}; done
existing=${existing:-/}
[ -w "$existing" ] || refuse "root cannot write to $existing"

# The move gives $directory to the unit's user, and makes it writable in the sandbox once it exists.
# The result is an exit status, because SELinux keeps a service from writing to a pipe of this session.
# shellcheck disable=SC2016 # The inner shell expands these.
systemd-run --wait --collect --quiet --property=RuntimeMaxSec=15 "$@" -- /bin/sh -c '
  seen=$(stat -Lc %d:%i -- "$1") || exit 10
  [ "$seen" = "$2" ] || exit 11
  if [ "$1" != "$3" ]; then cd "$1" || exit 10
  elif findmnt -no VFS-OPTIONS --target "$1" | tail -n 1 | grep -q ^ro; then exit 12
  fi' sh "$existing" "$(stat -Lc %d:%i -- "$existing")" "$directory" </dev/null

case $? in
  0) ;;
  10) refuse "etcd cannot reach $existing with the unit's user and sandbox" ;;
  11) refuse "the unit's sandbox hides $existing" ;;
  12) refuse "the unit's sandbox makes $existing read-only" ;;
  *) echo "systemd-run with the unit's sandbox exited with status $?" >&2 && exit 4 ;;
esac
