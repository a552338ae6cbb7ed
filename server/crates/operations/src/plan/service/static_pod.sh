#!/bin/sh
# Controls etcd's static pod. Arguments: the manifest, a verb, and the verb's arguments.
# A stopped pod's manifest and pending edits are kept outside the manifests directory, which the kubelet loads.
# Needs: grep awk xargs sed
set -u
live=$1 verb=$2 proc=${QUORATE_PROC:-/proc}
shift 2
manifests=${live%/*}
dir=${manifests%/*}/quorate
kept=$dir/${live##*/}
clients='kube-apiserver kube-controller-manager kube-scheduler'
fail() { echo "$1" >&2; exit 1; }
data_dirs() { grep -ahsoE -e "--data-dir=[^]\"',[:space:][:cntrl:]]+" "$@" | cut -d= -f2-; }
# Compares inodes, because another pod can mount a different directory at the same path.
is_member() {
  inner=$1/root$(data_dirs "$1/cmdline" | tail -n 1)
  data_dirs "$live" "$kept" | xargs -r stat -Lc %d:%i 2>/dev/null | grep -qxF "$(stat -Lc %d:%i "$inner" 2>/dev/null)"
}
# Static pods have a hash as their UID, and kubeadm's use the host network.
pids() {
  grep -lsxE "${1:-etcd}" "$proc"/[0-9]*/comm | while read -r p; do
    p=${p%/comm}
    if [ "$(readlink "$p/ns/net")" = "$(readlink "$proc/self/ns/net")" ] &&
      grep -qsE '/pods/[0-9a-f]{32}/(containers/|etc-hosts)' "$p/mountinfo" &&
      { [ "${1:-etcd}" != etcd ] || is_member "$p"; }; then echo "${p##*/}"; fi
  done
}
within() { n=$(($1 * 5)); shift; until "$@"; do [ "$n" -gt 0 ] || return 1; n=$((n - 1)); sleep 0.2; done; }
gone() { [ -z "$(pids "$1")" ]; }
runs() { ! gone etcd; }
ready() { for p in $(pids); do readlink "$proc/$p/fd/"* | grep -q '\.wal$' && return; done; return 1; }
same() { [ -e "$2" ] && [ "$(cat "$1")" = "$(cat "$2")" ]; }
# An edit is void once another tool has rewritten the manifest.
pending() { [ -e "$kept" ] && { [ ! -e "$live" ] || same "$live" "$kept.base"; }; }
copy() { cp -p "$1" "${2%/*}/.quorate-new" && sync "${2%/*}/.quorate-new" && mv "${2%/*}/.quorate-new" "$2" && sync "${2%/*}"; }
only() {
  for f in "$manifests"/*; do
    if [ -f "$f" ] && [ "$f" != "$manifests/$1.yaml" ] &&
      sed -n '/^metadata:/,/^[a-z]/p' "$f" | grep -qE "^ +name: [\"']?$1[\"']? *\$"; then
      fail "$f also defines the pod $1. Move it out of $manifests, then retry"
    fi
  done
}
# A kubelet that has not reached its API server deletes no pods. Its restart makes it forget them.
terminate() {
  within 3 gone "$1" && return
  systemctl try-restart kubelet
  pids "$1" | xargs -r kill
  within "$2" gone "$1" && return
  pids "$1" | xargs -r kill -9
  within 10 gone "$1" || fail "$1 is still running after SIGKILL"
}
stop() {
  only etcd
  if [ -e "$live" ]; then
    mkdir -p "$dir" || exit
    if pending; then rm "$live"; else mv "$live" "$kept"; fi || exit
    rm -f "$kept.base"
    sync "$kept" "$dir" "$manifests" || exit
    # The kubelet may be about to start the pod, after a boot or a crash. Its restart cancels that start.
    runs || { systemctl try-restart kubelet && sleep 1; }
  fi
  terminate etcd "$1"
}
unblocked() { if [ -e "$dir/hold" ] || [ -e "$dir/fence" ]; then fail "etcd is blocked by the file hold or fence in $dir"; fi; }
start() {
  unblocked
  if [ -e "$live" ] && runs; then return; fi
  if pending; then copy "$kept" "$live" || exit; fi
  [ -e "$live" ] || fail "$live not found"
  rm -f "$kept" "$kept.base"
  # A running kubelet delays a start by over 10 s after a recent stop, and by half a minute while its API server is down.
  if [ -e "$manifests/kube-apiserver.yaml" ] || [ -e "$dir/clients" ] || ! within 3 runs; then systemctl restart kubelet; fi
}
flag() { sed -n "s/^ *- --$1=//p" "$manifests/kube-apiserver.yaml" | tail -n 1; }

case $verb in
  stop) stop "$1" ;;
  start) start ;;
  restart) unblocked && stop 15 && start && { within "$1" ready || [ "$1" = 0 ] || fail "etcd did not start within $1 s"; } ;;
  edit) [ ! -e "$live" ] || pending || { mkdir -p "$dir" && copy "$live" "$kept" && copy "$live" "$kept.base"; } ;;
  block) mkdir -p "$dir" && touch "$dir/$1" && sync "$dir" ;;
  unblock) rm -f "$dir/$1" && { [ ! -d "$dir" ] || sync "$dir"; } ;;
  ready) ready ;;
  not-ready) ! ready ;;
  absent) [ ! -e "$live" ] && [ ! -e "$kept" ] ;;
  stopped)
    [ ! -e "$live" ] && gone etcd &&
      ! cat /proc/net/tcp* | grep -qE ":($(printf '%04X|%04X' "$2" "$3")) 0+:0000 0A " &&
      grep -lsx etcd "$proc"/[0-9]*/comm | while read -r p; do
        ! stat -Lc %d:%i "${p%comm}fd/"* 2>/dev/null | grep -qxF "$(stat -Lc %d:%i "$1/member/snap/db" 2>/dev/null)" || exit
      done
    ;;
  status)
    pid=$(pids | head -n 1)
    echo "pid=$pid"
    [ ! -e "$live" ] || echo live=yes
    [ ! -e "$kept" ] || echo kept=yes
    [ ! -e "$dir/hold" ] || echo held=yes
    ! systemctl is-active --quiet kubelet || echo kubelet=yes
    # A removed member opens its WAL too, but exits within seconds.
    ! { ready && [ "$(ps -o etimes= -p "$pid")" -ge 10 ]; } || echo ready=yes
    ;;
  hold-clients)
    for pod in $clients; do
      [ -e "$manifests/$pod.yaml" ] || continue
      only "$pod"
      mkdir -p "$dir" && { [ -e "$dir/clients" ] || echo "$1" >"$dir/clients"; } && mv "$manifests/$pod.yaml" "$dir/" || exit
    done
    [ ! -e "$dir/clients" ] || { sync "$dir/clients" "$dir" "$manifests" && terminate 'kube-(apiserver|controller|scheduler)' 5; }
    ;;
  release-clients)
    # A rollback passes its token, and leaves the hold of another operation in place.
    [ -e "$dir/clients" ] && [ "${1:-$(cat "$dir/clients")}" = "$(cat "$dir/clients")" ] || exit 0
    for pod in $clients; do
      [ ! -e "$dir/$pod.yaml" ] || [ -e "$manifests/$pod.yaml" ] || copy "$dir/$pod.yaml" "$manifests/$pod.yaml" || exit
      rm -f "$dir/$pod.yaml"
    done
    systemctl restart kubelet && rm "$dir/clients"
    ;;
  clients-ready)
    [ -e "$manifests/kube-apiserver.yaml" ] || exit 0
    url=https://$(flag advertise-address | sed '/:/s/.*/[&]/'):$(flag secure-port)
    curl -gfsk --noproxy '*' -m 5 "$url/readyz" ||
      kubectl --kubeconfig "${manifests%/*}/admin.conf" --server "$url" --request-timeout 5s get --raw /readyz
    ;;
  log)
    find /var/log/pods/kube-system_etcd-*/etcd -name '*.log' -printf '%T@ %p\n' 2>/dev/null | sort -n | cut -d' ' -f2- |
      xargs -r tail -q -n "$1" | awk -v after="${2:-}" '$1 > after' | tail -n "$1" | tail -c 1000000
    ;;
  search-log)
    lines=$1 seconds=$2 pattern=$3
    find /var/log/pods/kube-system_etcd-*/etcd -name '*.log' -printf '%T@ %p\n' 2>/dev/null | sort -n | cut -d' ' -f2- |
      xargs -r tail -q -n $((seconds * 10)) | grep -aE "$pattern" |
      awk -v after="$(date -d "-$seconds seconds" +%FT%T)" '$1 > after' | tail -n "$lines"
    ;;
  tools)
    # Copies the binaries of the image $2 to the directory $1.
    [ ! -x "$1/etcd" ] || exit 0
    create_image_cache "$1" && new=$(mktemp -d "$1/.XXXXXX") || exit
    pid=$(pids | head -n 1) root=$new/image
    if [ -n "$pid" ]; then
      root=$proc/$pid/root
    else
      kind=$(sed -n "s/^ *snapshotter = [\"']\([a-z-]\{1,\}\).*/\1/p" /etc/containerd/config.toml | head -n 1)
      mkdir "$root" && ctr -n k8s.io images mount --snapshotter "${kind:=overlayfs}" "$2" "$root" || exit
    fi
    for tool in etcdctl etcdutl etcd; do
      [ ! -e "$root/usr/local/bin/$tool" ] || { cp "$root/usr/local/bin/$tool" "$new/" && sync "$new/$tool" && mv "$new/$tool" "$1/"; } || break
    done
    [ -n "$pid" ] || ctr -n k8s.io images unmount --rm --snapshotter "$kind" "$root"
    rm -rf --one-file-system "$new"
    [ -x "$1/etcd" ] || fail "cannot copy etcd from the image $2"
    ;;
esac
