# A shell runs etcd.
services:
  etcd:
    image: localhost/flags:lab
    volumes: [./state:/state]
    command: ["sh", "-c", "etcd --data-dir=/state --advertise-client-urls http://etcd:2379 --listen-client-urls http://0.0.0.0:2379"]
