#!/bin/sh
# Runs the remaining arguments, which restore a snapshot into `part`, then syncs that directory and renames it. `wal` is
# empty unless the WAL has its own directory.
# Needs: find
set -eu
part=$1 ready=$2 wal=$3 owner=$4
shift 4

# A job runs again after a reboot, even if it had finished.
[ ! -e "$ready" ] || exit 0
rm -rf -- "$part" ${wal:+"$wal"}
"$@"
chown -R -- "$owner" "$part" ${wal:+"$wal"}
# SELinux does not let restorecon inherit the job's output file.
if command -v restorecon >/dev/null 2>&1; then restorecon -R -- "$part" ${wal:+"$wal"} >/dev/null 2>&1 || { echo "restorecon failed on $part"; exit 1; }; fi

list_files "$part" "$wal" >"$part/manifest"
find "$part" ${wal:+"$wal"} -exec sync -- {} +
mv -T -- "$part" "$ready"
