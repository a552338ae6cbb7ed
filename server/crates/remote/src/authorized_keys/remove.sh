#!/bin/sh
# Removes every line that contains one of the arguments, each an algorithm and a key.
file=$HOME/.ssh/authorized_keys
[ -e "$file" ] || exit 0
file=$(readlink -f -- "$file")
lock_file
for key in "$@"; do
  grep -qF -- "$key" "$file" || continue
  if [ ! -w "$file" ]; then
    echo "cannot write $file: permission denied" >&2
    exit 1
  fi
  new=$(mktemp -- "$file.XXXXXX")
  cp -p -- "$file" "$new"
  grep -vF -- "$key" "$file" >"$new" || [ $? -eq 1 ]
  sync -- "$new" 2>/dev/null || sync
  mv -f -- "$new" "$file"
done
if command -v restorecon >/dev/null 2>&1; then restorecon -R -- "$HOME/.ssh" || :; fi
