#!/bin/sh
# Prints "KIND BYTES MTIME FLAGS PATH" for caches, for the uploads of the user $1, and for each further path that exists.
user=$1
shift

# Data is moved or copied into a new directory with its old times. Not every file system records a creation time.
# A rollback adds `restored`, which no client has written to.
was_written_later() {
  created=$(stat -c %W -- "$1")
  [ "$created" -gt 0 ] 2>/dev/null || created=$(stat -c %Y -- "$1")
  find "$1" -xdev -name restored -prune -o -type f \( -name db -o -name '*.wal' \) -newermt "@$((created + 1))" -print | grep -q .
}

report() {
  [ -e "$2" ] && [ ! -L "$2" ] || return 0
  flags=-
  ! is_in_use "$2" || flags=$flags,used
  ! was_written_later "$2" || flags=$flags,written
  [ ! -d "$2/member" ] || flags=$flags,member
  [ ! -d "${2%/*}/member" ] || flags=$flags,beside
  ! find "$2" -mindepth 1 -maxdepth 1 -name 'aside-*' | grep -q . || flags=$flags,nested
  printf '%s %s %s %s %s\n' "$1" "$(du -sB1 -- "$2" | cut -f 1)" "$(stat -c %Y -- "$2")" "$flags" "$2"
}

for path; do report named "$path"; done
for path in /var/lib/quorate-host/releases/etcd-v* /var/cache/quorate/images/*; do report release "$path"; done

# A recent upload can be between two of its commands.
find /var/tmp/quorate-* -maxdepth 1 -regextype posix-extended -regex '/var/tmp/quorate-[0-9a-f]{16}/data' \
  -user "$user" -mmin +10 2>/dev/null | while read -r path; do report upload "${path%/data}"; done
