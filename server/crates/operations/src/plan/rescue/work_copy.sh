#!/bin/sh
# Copies a stopped member's data to `scratch/data`, runs the remaining arguments, and deletes the copy. The copy is never
# synced, so no later run may use it.
# Unless `etcd` is empty, a temporary etcd first applies the copy's WAL. Its database is then equivalent to a snapshot.
# If `segment` is set, the whole WAL is committed first. If that fails, the file `tail-dropped` records it.
# With `snapshot-count` in etcd.conf, the last Raft snapshot becomes `data/saved.snap`, because only that has the v2 store.
# Needs: systemd-run systemctl grep awk
set -eu
unit=$1 scratch=$2 snap_dir=$3 wal_dir=$4 user=$5 group=$6 limit=$7 etcd=$8
shift 8
segment=$1 offset=$2 frame=$3 torn_checksum=$4
shift 4
umask 077
cd "$scratch"

end() { systemctl stop "$unit.service" 2>/dev/null || :; systemctl reset-failed "$unit.service" 2>/dev/null || :; }
show_log() { journalctl --unit "$unit" --lines 25 --no-pager --output cat || :; }
discard() {
  end
  # A container that has started meanwhile can keep the mount, and would keep its memory too.
  rm -rf -- data/member
  umount -- "$scratch/data" 2>/dev/null || :
  rm -rf -- data
}

# The kernel writes even unsynced files back, which would compete with the command for the disk. A reflink needs no
# writes at all. The memory must suffice for the copy with a new WAL segment, for etcd, and for the command's output.
mount_memory() {
  mkdir -- data || return
  ! cp --reflink=always -- "$snap_dir/db" data/clone 2>/dev/null && rm -f -- data/clone || return
  kib=$(du -ckL --apparent-size -- "$snap_dir" "$wal_dir"/*.wal 2>/dev/null | tail -n 1 | cut -f 1)
  # In a container, /proc/meminfo can describe the machine.
  cat /proc/meminfo /sys/fs/cgroup/memory.max 2>/dev/null | awk -v kib="$kib" '
    /^MemAvailable:/ { free = $2 }
    /^[0-9]+$/ && $1 / 1024 < free { free = $1 / 1024 }
    END { exit free < 3 * (kib + 131072) }' &&
    mount -t tmpfs -o mode=0700,nosuid,nodev,noexec quorate "$scratch/data" 2>/dev/null
}

# Symbolic links are followed, so that etcd cannot write to an original on another disk.
copy() { cp --reflink=auto --archive --dereference -- "$@"; }
duplicate() {
  mkdir -p -- data/member/snap data/member/wal || return
  if [ -z "$etcd" ]; then copy "$snap_dir/db" data/member/snap/; return; fi
  copy "$snap_dir/." data/member/snap/ && copy "$wal_dir"/*.wal data/member/wal/ && chown -R -- "$user:$group" data
}

# etcd is ready once it has applied the WAL, and a clean stop commits the result.
apply_wal() {
  end
  systemd-run --unit="$unit" --service-type=notify --quiet \
    --property=User="$user" --property=Group="$group" --property=WorkingDirectory="$scratch" --property=UMask=0077 \
    --property=PrivateNetwork=yes --property=NoNewPrivileges=yes --property=Nice=10 \
    --property=TimeoutStartSec="$limit" --property=RuntimeMaxSec="$limit" \
    -- "$etcd" --config-file "$scratch/etcd.conf" &&
    systemctl stop "$unit.service" && [ "$(systemctl show -p Result "$unit.service")" = Result=success ] && return
  show_log
  return 1
}
apply_whole_wal() {
  [ -n "$etcd" ] || return 0
  [ -z "$segment" ] || commit_wal "data/member/wal/$segment" "$offset" "$frame" "$torn_checksum" || return
  apply_wal
}

discard
rm -rf -- bin tail-dropped
trap 'wait; discard; rm -rf -- bin' EXIT
trap 'exit 143' HUP INT TERM
# Outside its container, the user of an image cannot reach a volume.
if command -v setpriv >/dev/null && [ "$(id -u)" = 0 ]; then
  id "$user" >/dev/null 2>&1 && setpriv --reuid="$user" --regid="$group" --init-groups test -w "$scratch" || user=0 group=0
fi

{ mount_memory && duplicate; } &
copying=$!
if [ -e etcd.tar.gz ]; then
  mkdir -m 0755 -- bin
  # gzip would report the broken pipe. The archive's checksum is already verified.
  gzip -dc etcd.tar.gz 2>/dev/null | unpack bin/ '' etcd
  if command -v chcon >/dev/null 2>&1; then chcon -R -t bin_t bin 2>/dev/null || :; fi
  # Data disks are often mounted noexec.
  if bin/etcd --version >/dev/null 2>&1; then
    etcd=$scratch/bin/etcd
  else
    echo 'cannot execute the uploaded etcd on this disk; using the installed etcd'
  fi
fi
[ -z "$etcd" ] || "$etcd" --version | head -n 1

# A failure in memory is repeated on the disk, so that a lack of memory costs no WAL entry.
if ! { wait "$copying" && apply_whole_wal; }; then
  echo 'making the work copy on the data disk'
  discard
  duplicate
  if ! apply_whole_wal; then
    [ -n "$segment" ] || exit 1
    echo 'cannot replay the whole WAL; replaying it up to its commit index'
    discard
    duplicate
    : >tail-dropped
    sync .
    apply_wal
  fi
fi

# etcd publishes its client URL after the old entries, so a Raft snapshot with that URL has them all. If etcd stopped
# before it took one, the entries of a second start force it.
has_whole_wal() { for snap in data/member/snap/*.snap; do :; done; grep -qsF unix://throwaway:1 "$snap"; }
if grep -qs '^snapshot-count:' etcd.conf; then
  has_whole_wal || { apply_wal && has_whole_wal; } || { echo 'etcd saved no Raft snapshot of its whole WAL'; exit 1; }
  mv -T -- "$snap" data/saved.snap
fi
rm -rf -- bin data/member/wal
"$@"
