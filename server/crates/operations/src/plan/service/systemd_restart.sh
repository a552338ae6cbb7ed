#!/bin/sh
# Runs `systemctl restart UNIT` from the other arguments, and takes at least $1 seconds. A gRPC client reconnects after a
# second, so it would lose all three members of a cluster that restarts faster.
sleep "$1" &
pause=$!
shift
end_etcd_after_close "$3"
"$@" && wait "$pause"
