#!/bin/sh
# The first part of add.sh and remove.sh. lock_file locks $file across hosts with a symbolic link that names the holder,
# which is atomic also on NFS. A lock older than 15 s is stale. A file in a read-only directory is written without a lock.
set -eu
umask 077
me=$$.$(uname -n).$(date +%s)
new=
lock=
leave() {
  if [ -n "$new" ]; then rm -f -- "$new"; fi
  if [ "$(readlink -- "$lock")" = "$me" ]; then rm -f -- "$lock"; fi
  if [ -e "${file-}" ]; then sync -- "$file" "${file%/*}" "$HOME" 2>/dev/null || sync; fi
}
trap leave EXIT
trap 'exit 1' HUP INT TERM
lock_file() {
  lock=$file.quorate
  holder=none
  until ln -s -- "$me" "$lock" 2>/dev/null; do
    seen=$(readlink -- "$lock") || :
    if [ "$seen" = "$me" ] || [ ! -w "${file%/*}" ]; then return; fi
    now=$(date +%s)
    if [ "$seen" != "$holder" ]; then
      holder=$seen
      since=$now
    elif [ $((now - since)) -ge 15 ]; then
      # Several hosts can take over at once. The next iteration finds the winner.
      ln -sfn -- "$me" "$lock" || return 0
      sleep 1
    fi
    sleep 0.1 2>/dev/null || sleep 1
  done
}
