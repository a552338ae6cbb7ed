#!/bin/bash
# install-by-hand.sh TOKEN STATE "CLUSTER" HOSTS.. : the guide's install by hand, over ssh as the sudo user ops, all hosts in parallel.
# VERSION from the environment; CLUSTER = lab1=http://..:2380,... With https URLs, it creates a CA and sets up mutual TLS.
# It ends as the console's install does: initial-cluster-state is existing, and a canary was written and read through each member.
# SYNC=1 syncs the written files to disk, as the console does.
set -euo pipefail
cd "$(dirname "$0")"; eval "$(./lab.sh env)"
V=${VERSION:-3.5.16} S=http token=$1 state=$2 cluster=$3 dir=/etc/etcd/tls; shift 3
certificate() { # certificate NAME [OPTION..]
  openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -days 365 -subj "/CN=$1" \
    -out "$pki/$1.crt" -keyout "$pki/$1.key" "${@:2}" 2>/dev/null
}
if [[ $cluster = *https://* ]]; then
  S=https pki=$(mktemp -d)
  trap 'rm -rf "$pki"' EXIT
  certificate ca
fi
one() {
  local i=$1 ip=10.77.0.1$1 tls='' files='' client='' security
  if [[ $S = https ]]; then
    certificate "lab$i" -CA "$pki/ca.crt" -CAkey "$pki/ca.key" -addext basicConstraints=CA:FALSE \
      -addext 'extendedKeyUsage=serverAuth,clientAuth' -addext "subjectAltName=IP:$ip,IP:127.0.0.1,DNS:localhost"
    security="{cert-file: $dir/member.crt, key-file: $dir/member.key, client-cert-auth: true, trusted-ca-file: $dir/ca.crt}"
    tls="client-transport-security: $security"$'\n'"peer-transport-security: $security"
    files="mkdir -p $dir
echo '$(<"$pki/ca.crt")' >$dir/ca.crt
echo '$(<"$pki/lab$i.crt")' >$dir/member.crt
echo '$(<"$pki/lab$i.key")' | install -o etcd -g etcd -m 0600 /dev/stdin $dir/member.key"
    client="export ETCDCTL_ENDPOINTS=https://127.0.0.1:2379 ETCDCTL_CACERT=$dir/ca.crt ETCDCTL_CERT=$dir/member.crt ETCDCTL_KEY=$dir/member.key"
  fi
  LAB_USER=ops ./lab.sh ssh $i sudo bash -s <<END
set -euo pipefail
umask 022
cd \$(mktemp -d)
curl -fsSLO $LAB_MIRROR/v$V/etcd-v$V-linux-amd64.tar.gz
curl -fsSL $LAB_MIRROR/v$V/SHA256SUMS | grep -F etcd-v$V-linux-amd64.tar.gz | sha256sum -c --quiet
/opt/lab/bin/tar xzf etcd-v$V-linux-amd64.tar.gz
install -o root -g root -m 0755 etcd-v$V-linux-amd64/etcd* /usr/bin/
id etcd &>/dev/null || useradd --system --home-dir /var/lib/etcd --shell /usr/sbin/nologin etcd
mkdir -p /etc/etcd
$files
install -d -o etcd -g etcd -m 0700 /var/lib/etcd
cat >/etc/etcd/etcd.conf <<Y
name: lab$i
data-dir: /var/lib/etcd
initial-cluster-state: $state
initial-cluster-token: $token
initial-cluster: $cluster
initial-advertise-peer-urls: $S://$ip:2380
listen-peer-urls: $S://$ip:2380
advertise-client-urls: $S://$ip:2379
listen-client-urls: $S://$ip:2379,$S://127.0.0.1:2379
$tls
Y
cat >/usr/lib/systemd/system/etcd.service <<U
[Unit]
Description=etcd
After=network-online.target
Wants=network-online.target
[Service]
Type=notify
User=etcd
ExecStart=/usr/bin/etcd --config-file /etc/etcd/etcd.conf
LimitNOFILE=65536
Restart=always
RestartSec=2
[Install]
WantedBy=multi-user.target
U
systemctl daemon-reload
systemctl enable -q etcd
${SYNC:+find /usr/bin/etcd* /etc/etcd /usr/lib/systemd/system/etcd.service | xargs sync /usr/bin /usr/lib/systemd/system /etc/systemd/system/multi-user.target.wants}
systemctl start etcd
sed -i 's/^initial-cluster-state: new$/initial-cluster-state: existing/' /etc/etcd/etcd.conf
${SYNC:+sync /etc/etcd/etcd.conf /etc/etcd}
# A learner serves nothing but its state.
if [[ $state = new ]]; then
  $client
  etcdctl --command-timeout=10s put canary-lab$i yes >/dev/null
  [[ \$(etcdctl --command-timeout=10s get --print-value-only canary-lab$i) = yes ]]
  etcdctl --command-timeout=10s del canary-lab$i >/dev/null
fi
rm -rf "\$PWD"
END
}
pids=(); for i in "$@"; do one $i & pids+=($!); done
for p in "${pids[@]}"; do wait $p; done
