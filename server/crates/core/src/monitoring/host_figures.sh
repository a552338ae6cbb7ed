#!/bin/sh
# Prints the number of accepted TCP connections, then the size and free space of a directory's file system.
# It runs without sudo, which would log a line every minute, so it may have to measure a parent directory.
directory=$1 accepted=0
while read -r protocol _ _ _ _ _ passive_opens _; do
  [ "$protocol" != Tcp: ] || accepted=$passive_opens
done </proc/net/snmp
echo "$accepted"

while [ ! -e "$directory/" ] && [ "$directory" != "${directory%/*}" ]; do directory=${directory%/*}; done
exec df --output=size,avail --block-size=1 -- "${directory:-/}"
