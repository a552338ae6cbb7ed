#!/bin/sh
# Functions that host_text.rs calls on a member's host.
set -e
conf=/etc/etcd/etcd.conf
[ ! -e /etc/default/etcd ] || conf=/etc/default/etcd
drop_in=/etc/systemd/system/etcd.service.d/site.conf
compose=/opt/etcd/docker-compose.yml
manifest=/etc/kubernetes/manifests/etcd.yaml
undo=/var/lib/quorate-host/undo

files() { cat $conf $drop_in $compose $manifest /etc/systemd/system/etcd.service 2>/dev/null || true; }
secrets() { files | grep -o 's3cret[-a-z]*\|<hidden>'; }

plant_drop_in() {
  mkdir -p "${drop_in%/*}"
  cat >$drop_in <<END
[Unit]
StartLimitIntervalSec=0
[Service]
Environment="ETCD_BACKUP_LOGIN=a s3cret-spaced" dsn=s3cret-lowercase s3cret-rejected
ExecStartPre=/bin/true -a s3cret-argument
ExecStartPre=/usr/bin/test ! -e /etc/refuse
END
  systemctl daemon-reload
  systemctl restart etcd
}

plant_variables() {
  cat >>$conf <<END
ETCD_ROOT_PASSWORD=s3cret-root
ETCD_USER="root:s3cret-user"
ETCDCTL_USER=root:s3cret-etcdctl
ETCD_DISCOVERY_PROXY=http://ops:s3cret-proxy@127.0.0.1:9
export BACKUP_LOGIN="s3cret-export
s3cret-continued"
# etcdctl --user root:s3cret-comment member list
END
  plant_drop_in
}

plant_yaml() {
  cat >>$conf <<END
discovery-proxy: http://ops:s3cret-proxy@127.0.0.1:9
log-level: info # s3cret-comment
site-login: s3cret-unknown
backup:
  name: >
    s3cret-folded
END
  sed -i 's/^ExecStart=.*/& --discovery-proxy ops:s3cret-flag@127.0.0.1:9/' /usr/lib/systemd/system/etcd.service
  plant_drop_in
}

plant_compose() {
  sed -i '/^volumes:/,$d' $compose
  cat >>$compose <<END
      - ETCD_ROOT_PASSWORD=s3cret-root
      - ftp_proxy=http://ops:s3cret-proxy@127.0.0.1:9
      - spring.datasource.password=s3cret-dotted
  cache:
    image: localhost/cache
    command:
      - --requirepass
      - s3cret-next-line
      - --auth-token=s3cret-token
    environment:
      API_SECRET: >
        s3cret-folded
    healthcheck:
      test: redis-cli -a s3cret-redis ping && mysqladmin -ps3cret-mysql ping
volumes:
  data: {}
END
}

plant_docker() {
  sed -i 's/docker run/& -e ETCD_ROOT_PASSWORD=s3cret-root -e "dsn=a s3cret-spaced"/' /etc/systemd/system/etcd.service
  systemctl daemon-reload
}

plant_pod_variables() {
  /root/client/member stop
  sed -i 's/^    image: .*/&\n    env:\n    - name: ETCD_ROOT_PASSWORD\n      value: s3cret-root/' /root/etcd.yaml
  /root/client/member start
  timeout 300 sh -c 'until /root/client/etcdctl endpoint health; do sleep 1; done'
}

plant_pod() {
  /root/client/member stop
  sed -i 's/^    - --data-dir=.*/&\n    - --discovery-password=s3cret-flag\n    # s3cret-comment/
    s/^  annotations:/&\n    backup: s3cret-annotation/' /root/etcd.yaml
  /root/client/member start
  timeout 300 sh -c 'until /root/client/etcdctl endpoint health; do sleep 1; done'
}

# A failed start makes the step quote the journal. Without a unit, the backup of the edited file fails instead.
break_operations() {
  if [ -e $drop_in ]; then touch /etc/refuse; else mv $undo $undo.saved && touch $undo; fi
}

repair() {
  if [ -e $drop_in ]; then rm /etc/refuse && systemctl restart etcd; else rm $undo && mv $undo.saved $undo; fi
}
