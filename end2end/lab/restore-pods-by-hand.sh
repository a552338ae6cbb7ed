#!/bin/bash
# restore-pods-by-hand.sh SNAPSHOT TOKEN BUMP KEYS HOST.. - restore-by-hand.sh for the static pods of `kubeadm.sh stacked`.
# It saves the current data, restores beside it while the cluster still serves, and only then stops the control plane and the members.
# It ends when all members have the same hash, KEYS keys under /data/ and a test write. Clients may write meanwhile.
# Each step prints its start and end in Unix milliseconds, and its name.
set -euo pipefail
# shellcheck source=end2end/lab/lib/cluster.sh
. "$(dirname "$0")/lib/cluster.sh"
snapshot=$1 token=$2 bump=$3 keys=$4 hosts=("${@:5}") first=$5
DATA=/var/lib/etcd MANIFESTS=/etc/kubernetes/manifests HELD=/etc/kubernetes/held ETCDCTL=/root/client/etcdctl

run() { LAB_USER=ops on "$1" sudo bash -euo pipefail <<<"$2"; }

step() {
  local from
  from=$(date +%s%3N)
  each "$1"
  echo "$from $(date +%s%3N) $1"
}

prepare() {
  LAB_USER=ops on "$1" sudo dd of=$DATA/snapshot.db bs=1M status=none <"$snapshot"
  run "$1" "$ETCDCTL --command-timeout=10m snapshot save $DATA/before.db &>/dev/null
    /proc/\$(pgrep -xo etcd)/root/usr/local/bin/etcdutl snapshot restore $DATA/snapshot.db --data-dir $DATA/restored --name lab$1 \\
      --initial-cluster $(initial_cluster https) --initial-cluster-token $token --initial-advertise-peer-urls https://$(address "$1"):2380 \\
      --bump-revision $bump --mark-compacted &>/dev/null"
}

# An API server that kept running would serve the discarded objects from its cache.
stop_control_plane() { run "$1" "mkdir -p $HELD; mv $MANIFESTS/kube-*.yaml $HELD; while pgrep ^kube- >/dev/null; do sleep 0.1; done"; }

STOP="[[ -e $HELD/etcd.yaml ]] || mv $MANIFESTS/etcd.yaml $HELD; while pgrep -x etcd >/dev/null; do sleep 0.1; done"
stop() { run "$1" "$STOP"; }
# A leader that stops together with its followers waits seven seconds for one of them to take over.
stop_follower() {
  run "$1" "$ETCDCTL endpoint status --write-out=fields | awk '/^\"(MemberID|Leader)\"/ { ids[\$3 \"\"] } END { exit length(ids) != 1 }' || { $STOP; }"
}

swap() {
  run "$1" "cd $DATA; mkdir aside-$token; mv member aside-$token; mv restored/member .; rm -r restored snapshot.db; sync --file-system ."
}

start_pods() { run "$1" "mv $HELD/$2.yaml $MANIFESTS; until $3 &>/dev/null; do ((SECONDS < 300)); sleep 0.5; done"; } # start_pods I NAMES PROBE
start() { start_pods "$1" etcd "$ETCDCTL --command-timeout=1s endpoint health"; }
start_control_plane() { start_pods "$1" 'kube-*' "/root/client/kubectl get --raw /readyz"; }

count() {
  local found
  found=$(run "$1" "$ETCDCTL get --prefix --count-only --write-out=fields --command-timeout=60s /data/" | sed -n 's/^"Count" : //p')
  [[ $found = "$keys" ]] || { echo "lab$1 has $found keys, not $keys" >&2; return 1; }
}

canary() { [[ $(run "$1" "$ETCDCTL get --print-value-only --command-timeout=60s canary") = yes ]]; }

step prepare
step stop_control_plane
step stop_follower
step stop
step swap
step start
step start_control_plane
revision=$(run "$first" "$ETCDCTL put canary yes --write-out=fields --command-timeout=60s" | sed -n 's/^"Revision" : //p')
step canary
hashes=$(run "$first" "$ETCDCTL endpoint hashkv --cluster --rev $revision --command-timeout=10m" | cut -d, -f2 | sort -u)
[[ $(wc -l <<<"$hashes") = 1 ]] || { echo "the members differ: $hashes" >&2; exit 1; }
step count
run "$first" "$ETCDCTL del canary --command-timeout=60s >/dev/null"
