#!/bin/sh
# Prints `running=SECONDS` with the age of each Patroni process on this host, and `NAME ADDRESS` for each address of the
# names in the arguments.
# shellcheck disable=SC2016 # The quoted script expands its own arguments.

# The start time in clock ticks. Comparing two of them needs no clock, and also works in a container.
started() { sed 's/.*) //' "$1/stat" | cut -d ' ' -f 20; }

grep -las patroni /proc/[0-9]*/cmdline | while read -r file; do
  tr '\0' ' ' <"$file" | grep -qaE 'python[0-9.]* (-[^ ]+ )*([^ ]*/)?patroni(\.py)? ' || continue
  ticks=$(started "${file%/*}")
  [ -z "$ticks" ] || echo "running=$((($(started /proc/self) - ticks) / $(getconf CLK_TCK || echo 100)))"
done 2>/dev/null

[ $# -gt 0 ] || exit 0
printf '%s\0' "$@" | xargs -0 -n 1 -P 16 sh -c '
  timeout 6 getent ahosts -- "$1" | while read -r address _; do echo "$1 $address"; done' resolve
