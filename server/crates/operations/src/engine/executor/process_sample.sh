#!/bin/sh
# Prints the kernel's counters for etcd, which is the process $1 or a descendant of that process.
find_etcd() {
  for process; do
    if grep -qsx etcd "/proc/$process/comm"; then echo "$process" && return; fi
    # shellcheck disable=SC2046 # A list of PIDs.
    find_etcd $(grep -ls "^PPid:[[:space:]]*$process\$" /proc/[0-9]*/status | cut -d/ -f3) && return
  done
  return 1
}

pid=$(find_etcd "$1") || pid=$1
cat "/proc/$pid/status" "/proc/$pid/io"
