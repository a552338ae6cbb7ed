#!/bin/sh
# Describes the move of the files in $1 to $2, which is in the directory $3 that the user $4 will own. Changes nothing.
# Prints their bytes, the free bytes, the number of files in $2, the number of entries in $3 that others would lose, its
# file system's type, whether a boot mounts that, and its mount point.
set -eu
export LC_ALL=C

existing=$(readlink -m -- "$2")
while [ -n "$existing" ] && [ ! -e "$existing/." ]; do existing=${existing%/*}; done
column() { findmnt -rnbo "$1" --target "${existing:-/}" | tail -n 1; }
mount=$(column TARGET)

at_boot=no
has_mount_unit() { systemctl is-enabled --quiet -- "$(systemd-escape --path --suffix=mount -- "$mount")"; }
if findmnt --fstab --mountpoint "$mount" >/dev/null || has_mount_unit 2>/dev/null; then at_boot=yes; fi

bytes=$(du -sSbD -- "$1")
files=$(find -H "$2" -maxdepth 1 -type f 2>/dev/null | wc -l)
foreign=0
if [ "$(stat -Lc %U:%a -- "$3" 2>/dev/null)" != "$4:700" ]; then
  foreign=$(find -H "$3" -mindepth 1 -maxdepth 1 ! -name lost+found ! -name member ! -name 'aside-*' 2>/dev/null | wc -l)
fi
echo "${bytes%%[!0-9]*} $(column AVAIL) $files $foreign $(column FSTYPE) $at_boot $mount"
