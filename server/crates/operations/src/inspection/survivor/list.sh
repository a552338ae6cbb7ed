#!/bin/sh
# Lists a data directory and a WAL directory. If a path cannot be read, the error replaces its value.
# Mounts are checked last, because accessing a path can trigger an automount. Sizes omit etcd's temporary files, which
# come and go in a crash loop and would change the plan's timeouts.
data=$1 wal=$2

export LC_ALL=C
say() { printf '%s\t%s\n' "$1" "$2"; }
is_configured_mount() { findmnt --fstab --mountpoint "$1" >/dev/null 2>&1 || systemctl show --property=LoadState "$1" 2>/dev/null | grep -qx LoadState=loaded; }
say member "$(stat -c %F -- "$data/member" 2>&1)"
if why=$(ls -- "$wal" 2>&1 >/dev/null); then
  for f in "$wal"/*.wal; do [ ! -e "$f" ] || say wal "${f##*/}"; done
else
  say log "$why"
fi
say db "$(stat -c %s -- "$data/member/snap/db" 2>&1)"
for d in "$data"/aside-*/member; do [ ! -d "$d" ] || say aside "$d"; done
[ ! -e "$data/member" ] || say bytes "$(du -sbL --exclude='*.tmp' -- "$data/member" 2>/dev/null | cut -f 1)"
[ "$wal" = "$data/member/wal" ] || [ ! -e "$wal" ] || say bytes "$(du -sbL --exclude='aside-*' --exclude='*.tmp' -- "$wal" 2>/dev/null | cut -f 1)"
for d in "$data" "$wal"; do
  d=$(readlink -m -- "$d")
  while [ -n "$d" ]; do
    mountpoint -q -- "$d" || ! is_configured_mount "$d" || say unmounted "$d"
    d=${d%/*}
  done
done
