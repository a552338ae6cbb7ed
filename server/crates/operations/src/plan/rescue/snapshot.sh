#!/bin/sh
# Starts a temporary etcd on a duplicate of a cold copy. etcd is ready once it has applied the WAL, and a clean stop
# commits the result. Its database file is then equivalent to a snapshot, and needs neither a copy nor a login.
# Data disks are often mounted noexec. If the uploaded etcd cannot run, the installed etcd is used.
# The duplicate's whole WAL is committed first. If that fails, the file `tail-dropped` records it.
# With `snapshot-count` in etcd.conf, the last Raft snapshot is saved too, because only that has the v2 store.
# Needs: systemd-run systemctl grep
set -eu
unit=$1 scratch=$2 from=$3 user=$4 group=$5 limit=$6 etcd=$7
shift 7
umask 077
end() { systemctl stop "$unit.service" 2>/dev/null || :; systemctl reset-failed "$unit.service" 2>/dev/null || :; }
show_log() { journalctl --unit "$unit" --lines 25 --no-pager --output cat || :; }
end
trap end EXIT
cd "$scratch"
# Outside its container, the user of an image cannot reach a volume.
if command -v setpriv >/dev/null && [ "$(id -u)" = 0 ]; then
  id "$user" >/dev/null 2>&1 && setpriv --reuid="$user" --regid="$group" --init-groups test -w "$scratch" || user=0 group=0
fi
rm -rf -- bin saved.db saved.snap tail-dropped
duplicate() {
  rm -rf -- data
  mkdir -- data
  cp --reflink=auto --archive --dereference -- "$from/member" data/member
  if [ -d "$from/wal" ]; then mkdir -p data/member/wal; cp --reflink=auto --archive -- "$from/wal/." data/member/wal/; fi
  chown -R -- "$user:$group" data
}
duplicate &
copying=$!
mkdir -m 0755 -- bin
if [ -e etcd.tar.gz ]; then
  # gzip would report the broken pipe. The archive's checksum is already verified.
  gzip -dc etcd.tar.gz 2>/dev/null | unpack bin/ '' etcd
  if command -v chcon >/dev/null 2>&1; then chcon -R -t bin_t bin 2>/dev/null || :; fi
  if bin/etcd --version >/dev/null 2>&1; then
    etcd=$scratch/bin/etcd
  else
    echo 'cannot execute the uploaded etcd on this disk; using the installed etcd'
  fi
fi
"$etcd" --version | head -n 1
wait "$copying"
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
if [ $# = 0 ]; then
  apply_wal
elif ! { commit_wal "data/member/wal/$1" "$2" "$3" "$4" && apply_wal; }; then
  echo 'cannot replay the whole WAL; replaying it up to its commit index'
  end
  duplicate
  : >tail-dropped
  sync .
  apply_wal
fi
# etcd publishes its client URL after the old entries, so a Raft snapshot with that URL has them all. If etcd stopped
# before it took one, the entries of a second start force it.
has_whole_wal() { for snap in data/member/snap/*.snap; do :; done; grep -qsF unix://throwaway:1 "$snap"; }
if grep -qs '^snapshot-count:' etcd.conf; then
  has_whole_wal || { apply_wal && has_whole_wal; } || { echo 'etcd saved no Raft snapshot of its whole WAL'; exit 1; }
  mv -T -- "$snap" saved.snap
fi
db=data/member/snap/db
# bbolt preallocates 16 MiB, which would be sent to every other member. Its two meta pages have the page size and count.
number() { od -An -t "u$1" -N "$1" -j "$2" "$db" 2>/dev/null; }
if page=$(number 4 24) && first=$(number 8 56) && second=$(number 8 $((page + 56))); then
  truncate -s $((page * (first > second ? first : second))) "$db"
fi
chown -h -- "$(id -u)" "$db"
sync "$db"
mv -T -- "$db" saved.db
rm -rf -- data bin etcd.tar.gz
ls -l -- saved.db
