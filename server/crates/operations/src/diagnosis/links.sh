#!/bin/sh
# Prints the lowest layer at which the link to a peer fails, or `open` if TCP works.
# shellcheck disable=SC2016 # The quoted script expands its own arguments.
name=$1 port=$2
finish() { echo "$*"; exit; }

case $name in
  *:*) address=$name ;;
  *[!0-9.]*) address=$(timeout 3 getent ahosts "$name") || finish name ;;
  *) address=$name ;;
esac
address=${address%% *}
route=$(ip -o route get "$address" 2>/dev/null) || finish route

answers() { ping -c 1 -i 0.3 -w 2 -M 'do' -s "$1" "$address" >/dev/null 2>&1; }
failure=packets
if answers 56; then
  failure=filtered device=${route#* dev }
  # The route has its own MTU if the path has reported one.
  mtu=$(echo "$route $(ip -o link show "${device%% *}")" | grep -Eo 'mtu (lock )?[0-9]+' | head -n 1)
  mtu=${mtu##* }
  case $address in *:*) headers=48 ;; *) headers=28 ;; esac
  [ "$mtu" -gt 9216 ] || answers $((mtu - headers)) || finish mtu "$mtu"
fi

# etcd logs a warning for a connection without a handshake, so connect only if its own connections do not work.
sockets=$(ss -Htin state established "dst [$address] and ( dport = :$port or sport = :$port )")
case $sockets in
  *backoff:*) result=data ;;
  *)
    result=open
    ! ss -Htin state established "dst [$address] and dport = :$port" | grep -Eq 'lastrcv:(1?[0-9]{1,3}) ' || finish open
    ;;
esac

command -v bash >/dev/null || finish "$result"
error=$(timeout 2 bash -c 'exec 3<>"/dev/tcp/$0/$1"' "$address" "$port" 2>&1) && finish "$result"
case $error in *refused*) finish refused ;; *) finish "$failure" ;; esac
