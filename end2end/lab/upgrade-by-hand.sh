#!/bin/bash
# upgrade-by-hand.sh "MEMBERS.." VERSION.. : etcd's rolling upgrade over ssh as the sudo user ops, with the console's health gates.
# MEMBERS are host numbers of a cluster from install-by-hand.sh. Each VERSION is one release of the path.
set -euo pipefail
cd "$(dirname "$0")"; eval "$(./lab.sh env)"
read -ra members <<<"$1"; shift
on() { LAB_USER=ops ./lab.sh ssh "$1" sudo bash -euo pipefail -s <<<"$2"; }
url() { echo "http://10.77.0.1$1:2379"; }
all=$(for n in "${members[@]}"; do url "$n"; done | paste -sd,)
healthy="until etcdctl --endpoints $all endpoint health &>/dev/null; do sleep 0.1; done"
work=$(mktemp -d); trap 'rm -rf "$work"' EXIT

# The snapshot is verified and stored away from the cluster, while all hosts download and verify the releases.
on "${members[0]}" "etcdctl snapshot save /var/tmp/before.db &>/dev/null; etcdutl snapshot status /var/tmp/before.db >/dev/null
  cat /var/tmp/before.db" >"$work/before.db" &
pids=($!)
for n in "${members[@]}"; do
  on "$n" "cd /var/tmp; for v in $*; do
    archive=etcd-v\$v-linux-amd64.tar.gz
    curl -fsSLO $LAB_MIRROR/v\$v/\$archive
    curl -fsSL $LAB_MIRROR/v\$v/SHA256SUMS | grep -F \$archive | sha256sum -c --quiet
    /opt/lab/bin/tar xzf \$archive
  done" & pids+=($!)
done
for pid in "${pids[@]}"; do wait "$pid"; done

for version in "$@"; do
  status=$(on "${members[0]}" "etcdctl --endpoints $all endpoint status")
  followers=()
  for n in "${members[@]}"; do
    # The first of two adjacent booleans is "is leader".
    if grep -F "$(url "$n")" <<<"$status" | grep -qE ', true, (true|false), [0-9]'; then leader=$n; else followers+=("$n"); fi
  done
  if [[ $version = 3.6.* ]]; then
    for n in "${members[@]}"; do on "$n" "etcdutl check v2store --data-dir /var/lib/etcd >/dev/null"; done
  fi
  successor=$(grep -F "$(url "${followers[0]}")" <<<"$status" | cut -d, -f2)
  for n in "${followers[@]}" "$leader"; do
    transfer=; [[ $n != "$leader" ]] || transfer="etcdctl move-leader $successor >/dev/null"
    on "$n" "$transfer
      $healthy
      cp -a /usr/bin/etcd /usr/bin/etcdctl /usr/bin/etcdutl /var/tmp/
      install -m 0755 /var/tmp/etcd-v$version-linux-amd64/etcd{,ctl,utl} /usr/bin/
      sync /usr/bin/etcd /usr/bin/etcdctl /usr/bin/etcdutl
      systemctl restart etcd
      $healthy
      curl -fsS $(url "$n")/version | grep -qF '\"etcdserver\":\"$version\"'"
  done
  on "$leader" "for url in ${all//,/ }; do
    until curl -fsS \$url/version | grep -qF '\"etcdcluster\":\"${version%.*}.'; do sleep 0.1; done
  done"
done
on "${members[0]}" "etcdctl put canary yes >/dev/null
  for url in ${all//,/ }; do [[ \$(etcdctl --endpoints \$url get --print-value-only canary) = yes ]]; done
  etcdctl del canary >/dev/null"
