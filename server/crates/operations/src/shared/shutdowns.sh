#!/bin/sh
# Prints the seconds until the host shuts down or reboots, or nothing if it has no such plan. Needs no root.
# logind removes its file when the shutdown begins, so the file is read first.
schedule=$(cat /run/systemd/shutdown/scheduled 2>/dev/null)
[ "$(systemctl is-system-running 2>/dev/null)" != stopping ] || { echo 0 && exit; }
# A delay lock, such as the kubelet's, holds a reboot before systemd begins to stop.
preparing=$(busctl --timeout=2 --auto-start=no call org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.DBus.Properties \
  Get ss org.freedesktop.login1.Manager PreparingForShutdown 2>/dev/null)
[ "$preparing" != 'v b true' ] || { echo 0 && exit; }

case $schedule in
  # `shutdown -k` only warns the users.
  *MODE=dry-*) ;;
  *USEC=*)
    micros=${schedule#*USEC=}
    seconds=$((${micros%%[!0-9]*} / 1000000 - $(date +%s)))
    echo $((seconds > 0 ? seconds : 0))
    ;;
esac
