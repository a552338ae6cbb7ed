#!/bin/sh
# Backs up a directory, or creates it if it is missing. In that case, the backup is empty.
# Needs: find
set -eu
directory=$1 backup=$2

if [ ! -d "$backup" ]; then
  install -d -m 0700 "${backup%/*}" "$backup.part"
  [ ! -d "$directory" ] || { cp -a "$directory/." "$backup.part/files"; find "$backup.part" ! -type l -exec sync -- {} +; }
  mv -T "$backup.part" "$backup"
fi
[ -d "$directory" ] || install -d -m 0755 "$directory"
