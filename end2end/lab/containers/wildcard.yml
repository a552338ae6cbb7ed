# Each flag and each value is a list item, and every URL has the wildcard address.
services:
  etcd:
    image: localhost/etcd:lab
    ports: [22379:2379]
    volumes: [../state:/state]
    command:
      - etcd
      - "--data-dir"
      - "/state"
      - --listen-client-urls
      - "http://0.0.0.0:2379"
      - "--advertise-client-urls"
      - "http://0.0.0.0:2379"
      - "--initial-advertise-peer-urls"
      - "http://0.0.0.0:2380"
      - "--initial-cluster"
      - "default=http://0.0.0.0:2380"
