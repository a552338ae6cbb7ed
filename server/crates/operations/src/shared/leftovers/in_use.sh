#!/bin/sh
# Defines is_in_use. $1 has the paths that etcd opens at its next start, one on each line.
# It writes no file, because the disk may be full.
# Needs: find flock grep sed
set -u
for program in find flock grep sed; do
  command -v "$program" >/dev/null || { echo "$program is not installed" >&2; exit 1; }
done
opened=$1
shift

used=$({
  find /proc/[0-9]*/fd /proc/[0-9]*/cwd /proc/[0-9]*/exe -maxdepth 1 -type l -printf '%l\n' 2>/dev/null
  cut -d ' ' -f 5 /proc/self/mountinfo
} | grep -aE 'aside-|copy-|quorate|/\.res' | sed 's,\\040, ,g; s,.*,|&/,')

# A link or a bind mount gives a file another path, but not another device and inode.
identities=$(printf '%s\n' "$opened" | while IFS= read -r path; do
  [ -z "$path" ] || stat -Lc %d:%i -- "$path" "$path"/*.wal "$path/member" "$path/member/snap/db" "$path/member/wal" 2>/dev/null
done)

# A configuration can also name a mount that does not exist yet.
settings=$(printf '%s\n/etc/fstab\n' "$opened" | while IFS= read -r path; do
  find -L "$path" -maxdepth 0 -type f -size -256k -exec grep -Ihv '^[[:space:]]*[#;]' {} + 2>/dev/null
done)

is_in_use() {
  case "$used|$(readlink -f -- "${1%/*}/member")/" in *"|$(readlink -f -- "$1")/"*) return 0 ;; esac
  case $settings in *"$1"*) return 0 ;; esac
  find "$1" -xdev -printf '%D:%i\n' | grep -qxF -- "${identities:-none}" && return 0
  # A container sees other paths, but etcd also locks its database.
  [ -f "$1/member/snap/db" ] && ! flock --shared --nonblock 0 <"$1/member/snap/db"
}
