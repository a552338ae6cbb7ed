#!/bin/sh
# Restores the uploaded snapshot, and runs etcd on it with the remaining arguments.
set -eu
umask 077
scratch=$1 bin=$2 host_network=$3 sockets=$4 name=$5 has_checksum=$6
shift 6
cd "$scratch"
exec >log 2>&1 </dev/null

unpack_gzip "$bin/" '' <etcd.tar.gz
rm -f etcd.tar.gz

restorer=$bin/etcdutl
[ -x "$restorer" ] || restorer=$bin/etcdctl
skip=--skip-hash-check
[ "$has_checksum" = no ] || skip=
ETCDCTL_API=3 "$restorer" snapshot restore snapshot.db --data-dir=data --name="$name" \
  --initial-cluster="$name=unix://$name:2" --initial-advertise-peer-urls="unix://$name:2" ${skip:+"$skip"}
rm -f snapshot.db
: >restored

# A TCP port needs no SSH forwarding, but is private only where systemd could apply PrivateNetwork.
network=$(readlink /proc/self/ns/net)
if [ -n "$host_network" ] && [ "$network" != "$host_network" ] && command -v bash >/dev/null; then
  set -- "$@" "--listen-client-urls=unix://$name:1,http://127.0.0.1:2379"
  : >isolated
fi
cd "$sockets"
exec "$bin/etcd" --data-dir="$scratch/data" "$@"
