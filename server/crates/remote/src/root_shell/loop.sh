#!/bin/sh
# Reads and runs commands. A request is a line "MARK LIMIT ARGUMENTS BYTES", then each argument after a line
# with its number of newlines, then the input. Completion is the line "MARK STATUS" on stdout and the line "MARK"
# on stderr.
# Input before the line "begin" is ignored, because sudo leaves a password unread if its rules require none.
while IFS= read -r line && [ "$line" != begin ]; do :; done
nl='
'
while read -r mark limit args bytes; do
  set --
  while [ "$args" -gt 0 ]; do
    read -r newlines && IFS= read -r arg || exit
    while [ "$newlines" -gt 0 ]; do
      IFS= read -r line || exit
      arg=$arg$nl$line newlines=$((newlines - 1))
    done
    set -- "$@" "$arg"
    args=$((args - 1))
  done
  if [ "$bytes" -gt 0 ]; then
    head -c "$bytes" | { timeout -k 2 "$limit" "$@"; status=$?; cat >/dev/null; exit "$status"; }
  else
    timeout -k 2 "$limit" "$@" </dev/null
  fi
  status=$?
  printf '\n%s %d\n' "$mark" "$status"
  printf '\n%s\n' "$mark" >&2
done
