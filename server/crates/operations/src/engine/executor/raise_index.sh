#!/bin/sh
# Adds the Raft snapshot `name` from stdin, and writes `records` into the WAL and `index` into the database. Both have
# the escapes of printf. etcdutl's own Raft snapshot and records stay, so a retry writes the same bytes again.
set -eu
snap_dir=$1 name=$2 wal=$3 wal_offset=$4 records=$5 index_offset=$6 index=$7
write() { dd of="$1" seek="$2" oflag=seek_bytes conv=nocreat,notrunc,fsync bs=64K status=none; }

# The copy has the owner, the mode and the SELinux label. It is first, because it tells a runbook that the data has changed.
set -- "$snap_dir"/*.snap
cp --archive -- "$1" "$snap_dir/$name"
: >"$snap_dir/$name"
write "$snap_dir/$name" 0
sync -- "$snap_dir"

printf '%b' "$records" | write "$wal" "$wal_offset"
printf '%b' "$index" | write "$snap_dir/db" "$index_offset"
