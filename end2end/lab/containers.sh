#!/bin/bash
# containers.sh - runs one plain-HTTP etcd cluster in real containers with host networking, on fresh lab hosts.
set -euo pipefail
# shellcheck source=end2end/lab/lib/cluster.sh
. "$(dirname "$0")/lib/cluster.sh"

IMAGE=localhost/etcd:lab

usage() {
  cat >&2 <<END
usage: containers.sh STYLE[,STYLE..] HOST..     (one style for all hosts, or one for each; the member on lab<I> is named lab<I>)
styles:
  compose   Docker Compose; variables in /opt/etcd/docker-compose.yml; a named volume
  docker    etcd.service runs 'docker run'; flags; data in /srv/etcd
  podman    etcd.service runs 'podman run'; variables in /opt/etcd/etcd.env; data in /srv/etcd
On Debian 13, docker-layouts and podman-layouts start no member. They install the engine, and copy containers/ to /opt/layouts.
END
  exit 2
}

flags() { # flags I
  printf -- '--%s\n' "name=lab$1" data-dir=/etcd-data "initial-cluster=$(initial_cluster http)" \
    {listen,initial-advertise}"-peer-urls=http://$(address "$1"):2380" {listen,advertise}"-client-urls=http://$(address "$1"):2379"
}

variables() { flags "$1" | awk -F= '{ name = toupper(substr($1, 3)); gsub("-", "_", name); print "ETCD_" name substr($0, length($1) + 1) }'; }

put_unit() { # put_unit I AFTER LINE..
  printf '%s\n' '[Install]' WantedBy=multi-user.target '[Unit]' "After=$2" '[Service]' Restart=always "${@:3}" |
    put "$1" /etc/systemd/system/etcd.service
}

# A host's disk is an overlay already.
prepare_docker() {
  put "$1" /etc/docker/daemon.json <<<'{"storage-driver": "vfs"}'
  "$HERE/lab.sh" layer docker "$1"
  on "$1" 'systemctl start docker && docker load -q -i /opt/lab/etcd.tar'
}

prepare_podman() {
  put "$1" /etc/containers/storage.conf <<<$'[storage]\ndriver = "vfs"\nrunroot = "/run/containers/storage"\ngraphroot = "/var/lib/containers/storage"'
  put "$1" /etc/containers/containers.conf <<<$'[containers]\npids_limit = 0\ndefault_ulimits = ["nofile=1024:1024", "nproc=4096:4096"]'
  "$HERE/lab.sh" layer podman "$1"
  on "$1" podman load -q -i /opt/lab/etcd.tar
}

prepare_bridges() {
  local file
  for file in "$HERE"/containers/*; do put "$1" "/opt/layouts/${file##*/}" <"$file"; done
  "prepare_$engine" "$1"
  [[ $engine != docker ]] || on "$1" sh /opt/layouts/images.sh
}

start_member() {
  local start='mkdir -m 700 /srv/etcd && systemctl enable -q --now etcd'
  put_member "$1" /srv/etcd 'systemctl stop etcd' 'systemctl start --no-block etcd'
  case ${style_of[$1]} in
    compose)
      prepare_docker "$1"
      put "$1" /opt/etcd/docker-compose.yml <<END
version: "3"
services:
  etcd:
    image: $IMAGE
    network_mode: host
    restart: always
    volumes:
      - data:/etcd-data
    environment:
$(variables "$1" | sed 's/^/      - /')
volumes:
  data: {}
END
      put_member "$1" /var/lib/docker/volumes/etcd_data/_data 'cd /opt/etcd; docker-compose stop' 'cd /opt/etcd; docker-compose start'
      start='cd /opt/etcd && docker-compose up -d' ;;
    docker)
      prepare_docker "$1"
      put_unit "$1" docker.service 'ExecStartPre=-/usr/bin/docker rm -f etcd' 'ExecStop=/usr/bin/docker stop etcd' \
        "ExecStart=/usr/bin/docker run --rm --name etcd --net host -v /srv/etcd:/etcd-data $IMAGE etcd $(flags "$1" | paste -sd' ')" ;;
    podman)
      prepare_podman "$1"
      variables "$1" | put "$1" /opt/etcd/etcd.env
      # Quadlet needs Podman 4.4, which is newer than Debian 12's. These are the options that it would use.
      put_unit "$1" network.target Type=notify NotifyAccess=all Delegate=yes KillMode=mixed 'ExecStop=/usr/bin/podman rm -f -i etcd' \
        "ExecStart=/usr/bin/podman run -d --rm --replace --name etcd --cgroups=split --sdnotify=conmon --net host --env-file /opt/etcd/etcd.env -v /srv/etcd:/etcd-data $IMAGE" ;;
  esac
  put_etcdctl "$1" http
  on "$1" "$start"
}

[[ $# -ge 2 ]] || usage
IFS=, read -ra styles <<<"$1"
hosts=("${@:2}")
if [[ $1 =~ ^(docker|podman)-layouts$ ]]; then
  engine=${BASH_REMATCH[1]}
  each prepare_bridges
  exit
fi
((${#styles[@]} == 1 || ${#styles[@]} == ${#hosts[@]})) || usage
declare -A style_of
for n in "${!hosts[@]}"; do
  style=${styles[n]:-${styles[0]}}
  [[ $style =~ ^(compose|docker|podman)$ ]] || usage
  style_of[${hosts[n]}]=$style
done
each start_member
each wait_healthy
