#!/bin/sh
# Prints the number of accepted TCP connections, the sources of those on the port $2, and the size and free space of the
# file system of the directory $1.
# It runs without sudo, which would log a line every minute, so it may have to measure a parent directory.
directory=$1 accepted=0
while read -r protocol _ _ _ _ _ passive_opens _; do
  [ "$protocol" != Tcp: ] || accepted=$passive_opens
done </proc/net/snmp
echo "$accepted"
PATH=$PATH:/usr/sbin:/sbin ss -Htn state established "sport = :$2" 2>/dev/null | while read -r _ _ _ peer _; do
  echo "peer=${peer%:*}"
done

while [ ! -e "$directory/" ] && [ "$directory" != "${directory%/*}" ]; do directory=${directory%/*}; done
exec df --output=size,avail --block-size=1 -- "${directory:-/}"
