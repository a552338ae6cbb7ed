#!/bin/sh
# Runs on a lab host with Docker. Builds an image with a start script like Bitnami's, and one whose command has flags.
set -eu
cd "$(mktemp -d)"
chmod 755 .
mkdir -p usr/local bin
docker cp -q "$(docker create localhost/etcd:lab):/usr/local/bin" usr/local/
cp /usr/bin/busybox bin/sh
install -d -o 4001 bitnami/etcd

install /dev/stdin start <<'END'
#!/bin/sh
export ETCD_VOLUME_DIR=/bitnami/etcd ETCD_DATA_DIR=/bitnami/etcd/data ETCD_CONF_FILE=/opt/etcd.yaml ETCD_NAME="${ETCD_NAME:-}"
export ETCD_LOG_LEVEL="${ETCD_LOG_LEVEL:-info}" ETCD_LISTEN_CLIENT_URLS="${ETCD_LISTEN_CLIENT_URLS:-http://0.0.0.0:2379}"
exec etcd
END

import() { tar -c . | docker import --change 'ENV PATH=/usr/local/bin:/bin' "$@"; }
import --change 'USER 4001' --change 'ENTRYPOINT ["/start"]' - localhost/bitnamilegacy/etcd:lab
import --change 'CMD ["etcd", "--data-dir=/state", "--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://host.docker.internal:2379"]' - localhost/flags:lab
