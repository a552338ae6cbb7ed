#!/bin/sh
# Copies or moves the files of one of etcd's directories, without subdirectories. Every call can be repeated.
# Arguments: "copy" or "move", the source, the destination, the owner and group of new directories, and optionally a
# directory for the files that a copy replaces.
# Needs: cmp find flock grep
set -eu
verb=$1 from=$2 to=$3 owner=$4 group=$5 outdated=${6:-}

# A separate WAL directory can also have the files of others.
each_file() {
  directory=$1
  shift
  case $directory in
    */member/snap | */member/wal | */.quorate-* | */aside-*) ;;
    *) set -- '(' -name '????????????????-????????????????.wal*' -o -name '[01].tmp' ')' "$@" ;;
  esac
  find -H "$directory" -maxdepth 1 -type f "$@"
}

if [ "$verb" = move ] && [ ! -d "$from" ]; then exit 0; fi
# After a lost connection, the previous attempt can still be running.
exec 9<"$from"
flock 9

if [ "$verb" = copy ]; then
  each_file "$from" | grep -q . || { echo "$from has no files" >&2; exit 1; }
  # If the new disk has damaged the data, the replaced files are the last intact ones.
  if [ -n "$outdated" ] && [ -d "$to" ] && [ ! -e "$outdated" ]; then
    # etcd also needs space for two WAL segments.
    needed=$(($(du -sSbD -- "$from" | cut -f 1) + 134217728))
    if [ $(($(stat -fc '%a * %S' -- "$to"))) -gt "$needed" ]; then
      mv -T -- "$to" "$outdated"
    else
      each_file "$from" -exec cat -- {} + >/dev/null
    fi
  fi
fi

case $to in */member/snap | */member/wal) install -d -m 0700 -o "$owner" -g "$group" -- "${to%/*}" ;; esac
install -d -m 0700 -o "$owner" -g "$group" -- "$to"

if [ "$verb" = copy ]; then
  each_file "$to" -delete
  # etcd preallocates its next WAL segment again.
  each_file "$from" ! -name '[01].tmp' -exec cp --preserve=mode,ownership,timestamps -t "$to" -- {} +
  each_file "$to" -exec sync -- {} +
  # shellcheck disable=SC2016 # The inner shell expands these.
  each_file "$from" ! -name '[01].tmp' -exec sh -c 'to=$1; shift; for file; do cmp -- "$file" "$to/${file##*/}" || exit; done' sh "$to" {} +
  echo "copied and compared $(du -sh -- "$to" | cut -f 1) from $from"
else
  each_file "$from" -exec mv -t "$to" -- {} +
  sync -- "$from" "$to"
  # A separate WAL directory is the user's.
  case $from in
    */member/snap | */member/wal) rmdir -- "$from" "${from%/*}" 2>/dev/null || : ;;
    */.quorate-* | */aside-*) rmdir -- "$from" 2>/dev/null || : ;;
  esac
fi
