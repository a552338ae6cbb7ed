# Another client port, which is published on loopback only.
services:
  etcd:
    image: localhost/etcd:lab
    ports: [127.0.0.1:4001:4001]
    environment:
      ETCD_NAME: 7
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:4001
      ETCD_ADVERTISE_CLIENT_URLS: http://127.0.0.1:4001,http://etcd:4001
