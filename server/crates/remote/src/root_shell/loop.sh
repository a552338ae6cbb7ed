#!/bin/sh
# Reads and runs sequences of commands. A request is a line "MARK LIMIT ARGUMENTS BYTES POSITION ON_SUCCESS ON_FAILURE",
# then each argument after a line with its number of newlines, then the input. Position 0 begins a sequence, and the
# last two fields are the position to run next. Completion is the line "MARK STATUS" on stdout and the line "MARK" on
# stderr. The status of a command that did not run is "skipped".
# Input before the line "begin" is ignored, because sudo leaves a password unread if its rules require none.
while IFS= read -r line && [ "$line" != begin ]; do :; done
nl='
'
# Unlike head, every dd reads no further than it must.
input() { [ "$bytes" = 0 ] || dd bs="$bytes" count=1 iflag=fullblock 2>/dev/null; }

while read -r mark limit args bytes position on_success on_failure; do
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

  # A sequence expires, so that it cannot run beside the retry of a console that has lost its connection.
  IFS=. read -r now _ </proc/uptime
  [ "$position" != 0 ] || next=0 expiry=$((now + 2))
  if [ "$position" != "$next" ] || [ "$now" -gt "$expiry" ]; then
    input >/dev/null
    status=skipped
  else
    if [ "$bytes" -gt 0 ]; then
      input | { timeout -k 2 "$limit" "$@"; status=$?; cat >/dev/null; exit "$status"; }
    else
      timeout -k 2 "$limit" "$@" </dev/null
    fi
    status=$? next=$on_failure
    [ "$status" != 0 ] || next=$on_success
  fi
  printf '\n%s %s\n' "$mark" "$status"
  printf '\n%s\n' "$mark" >&2
done
