#!/bin/sh
# Deletes the paths in the arguments, unless one of them has come into use since the review.
for path; do
  if [ -L "$path" ] || { [ -e "$path" ] && is_in_use "$path"; }; then
    echo "cannot delete $path: a member, a process or a mount uses it" >&2
    exit 1
  fi
done

for path; do
  # A revert must never find half of a member's data. On a full disk, even the rename can need space.
  if [ -d "$path/member" ]; then
    mv -T -- "$path/member" "$path/deleting" 2>/dev/null ||
      { find "$path" -xdev -type f -name db -delete && mv -T -- "$path/member" "$path/deleting"; } || exit
    sync -- "$path"
  fi
  rm -rf --one-file-system -- "$path" || exit
  printf 'deleted %s\n' "$path"
done
