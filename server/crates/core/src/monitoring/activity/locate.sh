#!/bin/sh
# Prints etcd's PID and its client ports in its own network namespace, or nothing if it does not run.
# The service's main process is etcd, a wrapper, or 0 if it is unknown.
main=$1 client_port=$2 peer_port=$3

enter=''
[ "$main" = 0 ] || enter="nsenter --net --target=$main"
# shellcheck disable=SC2086 # A list of words.
$enter ss -Hltnp | awk -v main="$main" -v client="$client_port" -v peer="$peer_port" '
  match($0, /pid=[0-9]+/) {
    pid = substr($0, RSTART + 4, RLENGTH - 4)
    port = $4; sub(/.*:/, "", port)
    if (port == client) owner = pid
    if (port != peer && port != 2380) ports[pid] = ports[pid] " " port
  }
  END {
    if (main in ports) print main ports[main]
    else if (owner) print owner, client
  }'
