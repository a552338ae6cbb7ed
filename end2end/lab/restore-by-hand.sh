#!/bin/bash
# restore-by-hand.sh SNAPSHOT TOKEN BUMP KEYS "MEMBERS.." : a restore in place by hand, over ssh as the sudo user ops, all members in parallel.
# What there is is saved first, the snapshot is pushed and restored beside the data while the old cluster still serves, and only then all
# members stop. Revisions go on by BUMP. It ends when all members answer with the same content, which has so many KEYS under /data/.
# Clients may write meanwhile. Each step prints its start and end in Unix milliseconds, and its name.
set -euo pipefail
cd "$(dirname "$0")"; eval "$(./lab.sh env)"
snapshot=$1 token=$2 bump=$3 keys=$4; read -ra members <<<"$5"
on() { local n=$1; shift; LAB_USER=ops ./lab.sh ssh "$n" sudo "$@"; }
each() { local what=$1 pids=(); for n in "${members[@]}"; do "$what" "$n" & pids+=($!); done; for pid in "${pids[@]}"; do wait "$pid"; done; }
step() { local from; from=$(date +%s%3N); each "$1"; echo "$from $(date +%s%3N) $1"; }
cluster=; ends=
for n in "${members[@]}"; do cluster+=",lab$n=http://10.77.0.1$n:2380" ends+=",http://10.77.0.1$n:2379"; done
cluster=${cluster#,} ends=${ends#,}

beside() {
  on "$1" dd of=/var/lib/etcd/snapshot.db bs=1M status=none <"$snapshot"
  on "$1" bash -s <<END
set -euo pipefail
etcdctl --command-timeout=10m snapshot save /var/lib/etcd/before.db >/dev/null 2>&1
etcdutl snapshot restore /var/lib/etcd/snapshot.db --name lab$1 --initial-cluster "$cluster" --initial-cluster-token "$token" \\
  --initial-advertise-peer-urls http://10.77.0.1$1:2380 --data-dir /var/lib/etcd/restored --bump-revision "$bump" --mark-compacted >/dev/null 2>&1
chown -R etcd:etcd /var/lib/etcd/restored
END
}
swap() {
  on "$1" bash -s <<END
set -euo pipefail
mkdir -p "/var/lib/etcd/aside-$token"
mv /var/lib/etcd/member "/var/lib/etcd/aside-$token/"
mv /var/lib/etcd/restored/member /var/lib/etcd/member
rmdir /var/lib/etcd/restored
sed -i 's|^initial-cluster-token:.*|initial-cluster-token: $token|' /etc/etcd/etcd.conf
rm -f /var/lib/etcd/snapshot.db
sync
END
}
stop() { on "$1" systemctl stop etcd; }
# A leader that stops together with its followers waits seven seconds for one of them to take over.
stop_follower() { on "$1" bash -s <<<"etcdctl endpoint status | grep -qF ', true, false, ' || systemctl stop etcd"; }
start() { on "$1" systemctl start etcd; until on "$1" etcdctl endpoint health >/dev/null 2>&1; do sleep 0.1; done; }
count() {
  local found
  found=$(on "$1" etcdctl get --prefix --count-only --write-out=fields --command-timeout=60s /data/ | sed -n 's/^"Count" : //p')
  [[ $found = "$keys" ]] || { echo "lab$1 has $found keys, not $keys" >&2; return 1; }
}
canary() { [[ $(on "$1" etcdctl get --print-value-only --command-timeout=60s canary) = yes ]]; }

step beside
step stop_follower
step stop
step swap
step start
first=${members[0]}
revision=$(on "$first" etcdctl --endpoints "$ends" put canary yes --write-out=fields --command-timeout=60s | sed -n 's/^"Revision" : //p')
step canary
hashes=$(on "$first" etcdctl --endpoints "$ends" endpoint hashkv --rev "$revision" --command-timeout=10m | cut -d, -f2 | sort -u)
[[ $(wc -l <<<"$hashes") = 1 ]] || { echo "the members differ: $hashes" >&2; exit 1; }
step count
on "$first" etcdctl --endpoints "$ends" del canary --command-timeout=60s >/dev/null
