#!/bin/sh
# Fails, and stops the unit $1, unless etcd has opened the files in each further directory. It would be serving other data.
# Needs: find systemctl
# shellcheck disable=SC2044,SC3013 # The names in /proc are plain, and every shell has `test -ef`.
unit=$1
shift

is_open() {
  for fd in $(find /proc/[0-9]*/fd -maxdepth 1 -lname '*/db' -o -lname '*.wal' 2>/dev/null); do
    for file in "$1/db" "$1"/*.wal; do [ ! "$fd" -ef "$file" ] || return 0; done
  done
  return 1
}

for directory; do
  # A snapshot from the leader replaces the database, which is then closed for a moment.
  seconds=0
  until is_open "$directory"; do
    if [ $((seconds += 1)) -gt 5 ]; then
      systemctl stop --no-block -- "$unit"
      echo "etcd did not open the copy in $directory, and was stopped" >&2
      exit 1
    fi
    sleep 1
  done
done
