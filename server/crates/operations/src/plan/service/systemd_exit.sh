#!/bin/sh
# After etcd has closed its WAL and its database, it waits a second or more for idle peer connections (`Etcd.Close`).
# SIGHUP ends that wait, and systemd counts it as a clean exit.
# Needs: systemctl grep

# An incomplete listing proves nothing.
has_closed_data() {
  files=$(ls -l "/proc/$pid/fd") && case $files in *.wal* | */snap/db*) false ;; esac
}

# Does nothing unless the main process of the unit $1 is etcd itself.
end_etcd_after_close() {
  pid=$(systemctl show --property=MainPID --value -- "$1")
  [ -d "/proc/$pid/fd" ] && ! has_closed_data || return 0
  # The first process of a PID namespace cannot die of a signal, and would exit with status 2.
  ! grep -q '^NSpid:.*[[:space:]]1$' "/proc/$pid/status" || return 0
  while sleep 0.02 && kill -0 $$ && kill -0 "$pid"; do
    # An exit without that wait takes a few milliseconds.
    if has_closed_data; then sleep 0.03 && kill -HUP "$pid"; exit; fi
  done </dev/null >/dev/null &
} 2>/dev/null
