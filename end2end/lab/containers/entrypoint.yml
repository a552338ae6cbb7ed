# One member from an image with a start script and its own user.
services:
  etcd:
    image: localhost/bitnamilegacy/etcd:lab
    restart: always
    ports:
      - "12379:2379/tcp"
    volumes:
      - store:/bitnami/etcd
    environment:
      ETCD_ADVERTISE_CLIENT_URLS: "http://etcd:2379"
      ALLOW_NONE_AUTHENTICATION: "yes"
volumes:
  store:
