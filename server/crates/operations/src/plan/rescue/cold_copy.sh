#!/bin/sh
# Copies a stopped member's data. `wal` is empty unless the WAL has its own directory. `required` is the only file that
# must be readable, or empty if all must be.
# Symbolic links are followed, so that opening the copy cannot write to a WAL on another disk.
# Needs: find
set -eu
data=$1 wal=$2 copy=$3 required=$4

umask 077
part=$copy.part
rm -rf -- "$part"
mkdir -- "$part"
cp --reflink=auto --archive --dereference -- "$data/member" "$part/member" ||
  { [ -n "$required" ] && cp --reflink=auto --archive -- "$data/$required" "$part/$required"; } || exit 1
if [ -n "$wal" ]; then
  mkdir -- "$part/wal"
  for f in "$wal"/*.wal; do
    [ ! -e "$f" ] || cp --reflink=auto --archive -- "$f" "$part/wal/" || [ -n "$required" ] || exit 1
  done
fi
find "$part" ! -type l -exec sync -- {} +
mv -T -- "$part" "$copy"
du -sh -- "$copy"
