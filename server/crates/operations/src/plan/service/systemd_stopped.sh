#!/bin/sh
# Succeeds if etcd has fully stopped. Processes are found by their open files, regardless of how they were started.
# Needs: systemctl grep
# shellcheck disable=SC2010 # The names in /proc are plain.
unit=$1 data=$2 client_port=$3 peer_port=$4

case $(systemctl show --property=ActiveState --value "$unit") in inactive | failed) ;; *) exit 1 ;; esac

real=$(readlink -f -- "$data") || real=$data
ls -l /proc/[0-9]*/fd 2>/dev/null | grep -qF -- "-> $real/member/" && exit 1

sockets=$(cat /proc/net/tcp*) || exit 1
! printf '%s\n' "$sockets" | grep -qE ":($(printf '%04X|%04X' "$client_port" "$peer_port")) 0+:0000 0A "
