#!/bin/sh
# Prints `running` if Patroni runs on this host, and `NAME ADDRESS` for each address of the names in the arguments.
# shellcheck disable=SC2016 # The quoted script expands its own arguments.
if cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\0' ' ' | grep -qaE 'python[0-9.]* (-[^ ]+ )*([^ ]*/)?patroni(\.py)? '; then
  echo running
fi

[ $# -gt 0 ] || exit 0
printf '%s\0' "$@" | xargs -0 -n 1 -P 16 sh -c '
  timeout 6 getent ahosts -- "$1" | while read -r address _; do echo "$1 $address"; done' resolve
