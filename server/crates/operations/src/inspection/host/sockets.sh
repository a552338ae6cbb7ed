#!/bin/sh
# The sampler of the addresses that a process can bind, and of the ports that are taken.
sample_sockets() {
  read -r nonlocal_bind </proc/sys/net/ipv4/ip_nonlocal_bind
  [ "$nonlocal_bind" = 1 ] || { key bindable && ip -o address; } || key no_sockets
  key listeners
  ss -Hltnp || key no_sockets
}
