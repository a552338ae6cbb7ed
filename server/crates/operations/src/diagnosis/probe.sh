#!/bin/sh
# Prints NUL-terminated key=value records about a member's process and its next start. Changes nothing.
# Arguments: main PID, user, group, binary, data directory, WAL directory; then entries `unit:PATH` (read by the
# service manager), `file:PATH` (read by etcd) and `key:PATH` (the key of the preceding file).
export LC_ALL=C
say() { printf '%s=%s\000' "$1" "$2"; }
pid=$1 user=$2 group=$3 binary=$4 data=$5 wal=$6
shift 6

# A shell can be the unit's main process.
if [ "$pid" != 0 ] && [ "$(cat "/proc/$pid/comm" 2>/dev/null)" != etcd ]; then
  child=$(grep -ls "^PPid:[[:space:]]*$pid\$" /proc/[0-9]*/status | cut -d/ -f3 | head -n 1)
  pid=${child:-$pid}
fi
groups=--init-groups
for fd in "/proc/$pid/fd/"*; do
  # Prefer the current database: after a defragmentation, the replaced file stays open for a moment.
  case $(readlink "$fd") in
    */member/snap/db) db=$fd ;;
    */member/snap/db\ \(deleted\)) db=${db:-$fd} ;;
  esac
done
if [ -n "${db:-}" ]; then
  say pid "$pid"
  say age $(($(cut -d. -f1 /proc/uptime) - $(sed 's/.*) //' "/proc/$pid/stat" | cut -d' ' -f20) / 100))
  say db "$(readlink "$db")"
  [ "$(stat -Lc %d:%i "$db")" != "$(stat -Lc %d:%i -- "$data/member/snap/db")" ] || say same_db yes
  sed -z '1d; s/^/argument=/' "/proc/$pid/cmdline"
  sed -zn '/^ETCD_/p' "/proc/$pid/environ"
  # The unit can add groups.
  list=$(sed -n 's/^Groups:[[:space:]]*//p' "/proc/$pid/status" | xargs | tr ' ' ,)
  [ -z "$list" ] || groups=--groups=$list
fi 2>/dev/null

if setpriv --reuid="$user" --regid="$group" "$groups" true 2>/dev/null; then
  as_user() { setpriv --reuid="$user" --regid="$group" "$groups" "$@"; }
else
  as_user() { "$@"; }
fi
[ -z "${db:-}" ] || say running "$(as_user timeout 5 "/proc/$pid/exe" --version </dev/null 2>/dev/null)"
say installed "$(as_user timeout 5 "$binary" --version </dev/null 2>/dev/null)"
for tool in etcd etcdctl etcdutl; do [ ! -e "${binary%/*}/$tool" ] || say tool $tool; done
! command -v restorecon >/dev/null || say selinux yes
say machine "$(uname -m)"

for path in "$data" "$data/member" "$data/member/snap" "$data/member/snap/db" "$wal" "$wal"/*.wal; do
  # etcd deletes old WAL segments, so test the existence last.
  if ! as_user test -r "$path" -a -w "$path" && [ -e "$path" ]; then
    say inaccessible "$(stat -Lc %U -- "$path") $path"
    break
  fi
done

say now "$(date +%s)"
for entry; do
  path=${entry#*:}
  say modified "$(stat -Lc %Y -- "$path" 2>/dev/null)"
  if [ "${entry%%:*}" = unit ]; then
    continue
  elif [ ! -s "$path" ]; then
    say missing "$path"
  elif as_user test -r "$path"; then
    if [ "${entry%%:*}" = key ] && public=$(openssl x509 -in "${previous:-}" -noout -pubkey 2>/dev/null) &&
      private=$(openssl pkey -in "$path" -passin pass: -pubout 2>/dev/null) && [ "$public" != "$private" ]; then
      say mismatch "$previous
$path"
    fi
  elif as_user test -e "$path" && [ "$(stat -Lc %u -- "$path")" = 0 ]; then
    say denied "$path"
  else
    say restricted "$path"
  fi
  previous=$path
done

[ "$(cat /proc/sys/net/ipv4/ip_nonlocal_bind)" = 1 ] || say addresses "$(ip -o address | awk '{ sub("/.*", "", $4); print $4 }')"
say listeners "$(ss -Hltnp | grep -v "pid=$pid,")"

while [ ! -e "$data" ]; do data=$(dirname "$data"); done
mount=$(stat -c %m -- "$data/.")
free=$(($(stat -f -c '%a*%S' -- "$data/.")))
say mount "$mount"
say free $free
[ "$(stat -f -c %c -- "$data/.")" = 0 ] || say inodes "$(stat -f -c %d -- "$data/.")"
test -w "$data" || say read_only yes
[ $free -gt 67108864 ] ||
  say largest "$(timeout 3 find "$mount" -xdev -type f -size +1M -printf '%s %p\n' 2>/dev/null | sort -rn | head -n 3)"
