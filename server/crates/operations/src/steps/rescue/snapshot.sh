#!/bin/sh
# Starts a temporary etcd on a duplicate of a cold copy, and saves a snapshot. If that needs a login, it copies the
# database file, which is equivalent.
# Data disks are often mounted noexec. If the uploaded etcd cannot run, the installed etcd is used.
# Needs: systemd-run systemctl
set -eu
unit=$1 scratch=$2 from=$3 user=$4 group=$5 limit=$6 socket=$7 etcd=$8
umask 077
end() { systemctl stop "$unit.service" 2>/dev/null || :; systemctl reset-failed "$unit.service" 2>/dev/null || :; }
end
trap end EXIT
cd "$scratch"
# Outside its container, the user of an image cannot reach a volume.
if command -v setpriv >/dev/null && [ "$(id -u)" = 0 ]; then
  id "$user" >/dev/null 2>&1 && setpriv --reuid="$user" --regid="$group" --init-groups test -w "$scratch" || user=0 group=0
fi
rm -rf -- data bin saved.db saved.db.part
(
  mkdir -- data
  cp --reflink=auto --archive -- "$from/member" data/member
  if [ -d "$from/wal" ]; then mkdir -p data/member/wal; cp --reflink=auto --archive -- "$from/wal/." data/member/wal/; fi
  chown -R -- "$user:$group" data
) &
copying=$!
mkdir -m 0755 -- bin
if [ -e etcd.tar.gz ]; then
  gzip -dc etcd.tar.gz | unpack bin/ ''
  if command -v chcon >/dev/null 2>&1; then chcon -R -t bin_t bin 2>/dev/null || :; fi
  if bin/etcd --version >/dev/null 2>&1; then
    etcd=$scratch/bin/etcd
  else
    echo 'cannot execute the uploaded etcd on this disk; using the installed etcd'
  fi
fi
etcdctl=$(PATH=${etcd%/*}:$PATH; command -v etcdctl) || etcdctl=false
"$etcd" --version | head -n 1
wait "$copying"
systemd-run --unit="$unit" --service-type=notify --collect --quiet \
  --property=User="$user" --property=Group="$group" --property=WorkingDirectory="$scratch" --property=UMask=0077 \
  --property=PrivateNetwork=yes --property=NoNewPrivileges=yes --property=Nice=10 \
  --property=TimeoutStartSec="$limit" --property=RuntimeMaxSec="$limit" \
  -- "$etcd" --config-file "$scratch/etcd.conf" || { journalctl --unit "$unit" --lines 25 --no-pager --output cat; exit 1; }
if ! ETCDCTL_API=3 timeout "$limit" "$etcdctl" --endpoints "$socket" snapshot save saved.db.part; then
  echo 'etcdctl is missing or a snapshot requires authentication; copying the database file instead'
  end
  rm -f -- saved.db.part
  cp --reflink=auto -- data/member/snap/db saved.db.part
fi
end
sync saved.db.part
mv -T -- saved.db.part saved.db
rm -rf -- data bin etcd.tar.gz
ls -l -- saved.db
