#!/bin/sh
# Describes the move of the files in $1 to $2. Changes nothing.
# Prints their bytes, the free bytes, the number of files in $2, its file system's type, whether a boot mounts that, and
# its mount point.
set -eu
export LC_ALL=C

existing=$(readlink -m -- "$2")
while [ -n "$existing" ] && [ ! -e "$existing/." ]; do existing=${existing%/*}; done
column() { findmnt -rnbo "$1" --target "${existing:-/}" | tail -n 1; }
mount=$(column TARGET)

at_boot=no
unit=$(systemd-escape --path --suffix=mount -- "$mount")
if findmnt --fstab --mountpoint "$mount" >/dev/null || systemctl is-enabled --quiet -- "$unit" 2>/dev/null; then at_boot=yes; fi

bytes=$(du -sSbD -- "$1")
files=$(find -H "$2" -maxdepth 1 -type f 2>/dev/null | wc -l)
echo "${bytes%%[!0-9]*} $(column AVAIL) $files $(column FSTYPE) $at_boot $mount"
