#!/bin/sh
# Prints the last matching lines of a process's log file, in the format of a container log.
# That file is the only one besides the WAL that etcd opens only for writing.
pid=$1 pattern=$2 lines=$3
find "/proc/$pid/fd" -perm 300 -xtype f ! -lname '*.wal' ! -lname '*.tmp' -exec tail -c 4000000 {} \; -quit |
  grep -aE "$pattern" | tail -n "$lines" |
  sed -nE 's/^(\{"level":"[a-z]+","ts":")?([0-9-]+T[0-9:.]+)(Z|[+-][0-9]{2}):?([0-9]{2})?/\2\3:\4 file F &/p'
