#!/bin/bash
# workload.sh light|noisy|stop - runs a client of the demo's cluster as a systemd unit. The demo installs it as `demo-client`.
set -euo pipefail
tls=/etc/etcd/tls
export ETCDCTL_ENDPOINTS=https://10.77.0.11:2379 ETCDCTL_CACERT=$tls/ca.crt ETCDCTL_CERT=$tls/member.crt ETCDCTL_KEY=$tls/member.key

# Two services renew their registration and watch their configuration.
light() {
  etcdctl watch --prefix /config/ &
  while sleep 1; do
    key=/services/billing/instance-$((RANDOM % 2 + 1))
    ((RANDOM % 3)) || key=/services/orders/instance-1
    if value=$(etcdctl get --print-value-only "$key") && [[ $value ]]; then etcdctl put "$key" "$value"; fi
  done
}

# A report job reads all of its data again and again.
noisy() {
  for i in {1..10}; do head -c 750000 /dev/urandom | base64 | etcdctl put "/reports/$i"; done
  while sleep 0.5; do etcdctl get --prefix /reports/; done
}

case $1 in
  run-light) light ;;
  run-noisy) noisy ;;
  stop) systemctl stop demo-noisy && etcdctl del --prefix /reports/ ;;
  *) systemctl is-active --quiet "demo-$1" || systemd-run --quiet --unit="demo-$1" -p Restart=always -p RestartSec=5 -p StandardOutput=null "$0" "run-$1" ;;
esac
