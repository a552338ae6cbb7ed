# Three members in one project, without volumes.
x-member: &member
  image: localhost/etcd:lab
  environment:
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    ETCD_INITIAL_CLUSTER: etcd=http://etcd:2380,second=http://second:2380,third=http://third:2380
services:
  etcd:
    <<: *member
    command: etcd --name etcd --initial-advertise-peer-urls http://etcd:2380 --advertise-client-urls http://etcd:2379
  second:
    <<: *member
    command: etcd --name second --initial-advertise-peer-urls http://second:2380 --advertise-client-urls http://second:2379
  third:
    <<: *member
    command: etcd --name third --initial-advertise-peer-urls http://third:2380 --advertise-client-urls http://third:2379
