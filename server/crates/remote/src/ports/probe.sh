#!/bin/sh
# Connects to all pairs of an address and a port in parallel, and prints "index status output" for each pair.
# shellcheck disable=SC2016 # The quoted script expands its own arguments.
n=0
try() {
  index=$1 address=$2 port=$3
  if command -v bash >/dev/null 2>&1; then
    text=$(timeout 2 bash -c 'exec 3<>"/dev/tcp/$0/$1"' "$address" "$port" 2>&1)
    status=$?
  else
    text=$(curl -sS --connect-timeout 2 --max-time 2 "telnet://$address:$port" </dev/null 2>&1)
    status=$?
    [ $status = 0 ] || status=1$status
  fi
  printf '%s %s %s\n' "$index" "$status" "$(printf %s "$text" | tr '\n' ' ')"
}
while [ $# -ge 2 ]; do
  try "$n" "$1" "$2" &
  n=$((n + 1))
  shift 2
done
wait
