#!/bin/sh
# Prints "unit" and the name of each unit that runs an etcd container, and "compose" and four labels of each Compose
# container that mentions etcd. Docker is queried only if it is running, because a query would start it.
grep -lsE '^Exec[A-Za-z]*=.*(docker|podman)' /etc/systemd/system/*.service /usr/lib/systemd/system/*.service \
  /run/systemd/generator/*.service | xargs -r grep -li etcd | sed 's|.*/|unit\t|'
grep -qsx dockerd /proc/[0-9]*/comm || exit 0
l='{{.Label "com.docker.compose'
docker ps --all --no-trunc --filter label=com.docker.compose.oneoff=False --format \
  "compose\t$l.service\"}}\t$l.project\"}}\t$l.project.working_dir\"}}\t$l.project.config_files\"}}\t{{.Image}} {{.Command}}" |
  grep -i etcd | cut -f1-5
