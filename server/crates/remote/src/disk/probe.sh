#!/bin/sh
# Measures a disk. Like etcd's WAL, the file is preallocated and then receives small sequential synced writes. dd times
# each write itself, so its start-up is excluded.
directory=$1 writes=$2

for comm in /proc/[0-9]*/comm; do
  read -r name <"$comm" && [ "$name" = etcd ] && { echo etcd; exit 0; }
done 2>/dev/null
at=$directory
while [ ! -d "$at" ] && [ "$at" != / ]; do at=${at%/*}; at=${at:-/}; done
file=$(mktemp -- "$at/.quorate-probe.XXXXXX") || exit 1
trap 'rm -f -- "$file"' EXIT
trap 'exit 143' HUP INT TERM
dd if=/dev/zero of="$file" bs=2048 count="$writes" conv=fsync status=none || exit 1
n=0
while [ $n -lt "$writes" ]; do
  dd if=/dev/zero of="$file" bs=2048 count=1 seek=$n conv=notrunc oflag=dsync 2>&1 | tail -n1
  n=$((n + 1))
done
