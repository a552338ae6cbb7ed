# One member that advertises its service name and publishes no port, next to its client.
services:
  etcd:
    image: localhost/etcd:lab
    command: etcd -advertise-client-urls=http://etcd:2379 -listen-client-urls http://0.0.0.0:2379 --data-dir /etcd
    volumes:
      - ${STORAGE:-.}/volumes/etcd:/etcd
    environment:
      - ETCD_AUTO_COMPACTION_MODE=revision
      - ETCD_AUTO_COMPACTION_RETENTION=1000
