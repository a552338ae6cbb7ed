#!/bin/sh
# Moves etcd's files from the WAL directory $1 to $2, with the directories that hold the WAL from before a restore.
# Cleanup deletes $2, so the files of others must stay.
# Needs: find grep
segment='????????????????-????????????????.wal*'

for path in "$1"/$segment "$1"/[01].tmp "$1"/aside-*; do
  [ -e "$path" ] || continue
  if find "$path" ! -type d ! -name "$segment" ! -name '[01].tmp' | grep -q .; then continue; fi
  mkdir -p -- "$2" && mv -t "$2" -- "$path" || exit
done
