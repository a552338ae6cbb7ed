# The image's default command has the flags.
services:
  etcd:
    image: localhost/flags:lab
    volumes: [./state:/state]
