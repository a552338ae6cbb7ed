#!/bin/sh
# Connects the input and output of an SSH session to a TCP port, and first prints a line "connected" or an error.
# If a PID is given, the port is in the network namespace of that process, at whichever address has a listener.
# Input before the line "begin" is ignored, because sudo leaves a password unread if its rules require none.
address=$1 port=$2 pid=$3
while IFS= read -r line && [ "$line" != begin ]; do :; done
exec 2>&1

set --
if [ -n "$pid" ]; then
  set -- nsenter --net --target="$pid"
  listener=$("$@" ss -Hltn "sport = :$port" 2>/dev/null | awk '{ sub(/:[0-9]+$/, "", $4); gsub(/[][]/, "", $4); print $4; exit }')
  case $listener in '' | '*' | 0.0.0.0 | ::) ;; *) address=$listener ;; esac
fi

# Without --norc, bash runs ~/.bashrc in an SSH session, which can print a banner.
# shellcheck disable=SC2016 # The quoted script expands its own arguments.
exec "$@" bash --norc -c 'exec 3<>"/dev/tcp/$1/$2" || exit; exec 2>/dev/null; echo connected
  cat <&3 & cat <&0 >&3 & wait -n; kill $(jobs -p)' relay "$address" "$port"
