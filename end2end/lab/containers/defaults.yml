# etcd's defaults use neither the volume nor the published port.
services:
  etcd:
    image: localhost/etcd:lab
    ports: [23790:2379]
    volumes: [./state:/state]
