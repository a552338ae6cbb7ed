#!/bin/sh
# Frees space for the hold, the job and the configuration, by releasing what etcd has preallocated for its WAL.
# Arguments: a verb, the data directory and the WAL directory.
#   has-space  succeeds if nothing needs to be freed
#   check      fails if the system's disk is full, and the WAL is not on it
#   free       needs a stopped etcd
# Needs: fallocate flock
verb=$1 data=$2 wal=$3
has() { [ $(($(stat -fc "$1 * %S" -- "$3"))) -ge $(($2 << 10)) ]; }
has_space() { for directory; do has %a 8192 "$directory" || return; done; }
# %f includes the blocks that are reserved for root.
root_can_write() { has %f 512 /etc && has %f 512 /var/lib; }

case $verb in
  has-space) has_space /etc /var/lib "$data" "$wal" ;;
  check) root_can_write || ! has_space "$wal" ;;
  free)
    # etcd locks its database before it opens the WAL. A hole reads as the zeros that it replaces.
    exec 9<"$data/member/snap/db"
    flock --nonblock 9 || { echo "etcd is still running" >&2; exit 1; }
    rm -f -- "$wal"/[01].tmp
    for segment in "$wal"/????????????????-????????????????.wal; do :; done
    fallocate --dig-holes -- "$segment"
    sync -- "$wal" "$segment"
    root_can_write || { echo "the disk of /etc or /var/lib is full. Free 1 MiB, then retry" >&2; exit 1; }
    ;;
esac
