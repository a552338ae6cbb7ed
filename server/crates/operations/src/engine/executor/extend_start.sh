#!/bin/sh
# Gives the starting unit $1, whose main process is $2, at least two more minutes. Prints the unit's own start timeout.
# The request changes no file and applies only to this start.
property() { systemctl show --property="$2" --value -- "$1"; }
limit=$(property "$1" TimeoutStartUSec)
[ "$limit" != infinity ] && [ "$(property "$1" SubState)" = start ] && [ "$(property "$1" MainPID)" = "$2" ] || exit 0

NOTIFY_SOCKET=/run/systemd/notify systemd-notify --pid="$2" EXTEND_TIMEOUT_USEC=120000000 && echo "$limit"
