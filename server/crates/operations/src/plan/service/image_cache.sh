#!/bin/sh
# Creates a directory in /var/cache/quorate for the programs of an image. If /var is noexec, the cache moves to /usr.
create_image_cache() {
  mkdir -p "$1" || exit
  findmnt -no OPTIONS -T "$1" 2>/dev/null | grep -qw noexec || return 0
  rm -rf /var/cache/quorate/images && mkdir -p /usr/local/lib/quorate-images &&
    ln -s /usr/local/lib/quorate-images /var/cache/quorate/images && mkdir -p "$1" || exit
}
