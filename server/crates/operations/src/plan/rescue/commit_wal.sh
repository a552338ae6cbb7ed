#!/bin/sh
# Defines commit_wal SEGMENT OFFSET FRAME TORN_CHECKSUM, which cuts a WAL segment and appends a record. FRAME has the
# escapes of printf. It fails without a change if the WAL has gained entries since these values were calculated.
# Needs: od awk cksum truncate

# Each line is eight bytes. A frame has its length in the first line, and its type, 3 for a HardState, in the second.
# A systemd unit ignores SIGPIPE, so od reads on after awk has exited. The limit covers a day of elections.
has_only_hard_states() {
  od -An -t u1 -w8 -j "$2" -N 4194304 -- "$1" 2>/dev/null | awk '
    NR == 524288 { exit 1 }
    left == 0 { size = $1 + 256 * $2 + 65536 * $3 + 16777216 * $4; if (!size) exit; left = lines = int((size + 7) / 8); next }
    left-- == lines && $2 != 3 { exit 1 }'
}

commit_wal() {
  for newest in "${1%/*}"/*.wal; do :; done
  [ "$newest" = "$1" ] && [ "$(stat -c %s -- "$1")" -ge "$2" ] || return
  has_only_hard_states "$1" "$2" || [ "$(cksum <"$1")" = "$4" ] || return
  truncate -s "$2" -- "$1" && printf '%b' "$3" >>"$1"
}
