#!/bin/sh
# Stops a unit, and kills it after a timeout. A former leader can hang in its shutdown, waiting for the version of a
# peer that lost power. SIGKILL loses no data, because the WAL is synced.
unit=$1 seconds=$2

end_etcd_after_close "$unit"
timeout "$seconds" systemctl stop "$unit" && exit
[ $? = 124 ] || exit 1
echo "etcd did not stop within $seconds s; sending SIGKILL"
systemctl kill --signal=SIGKILL "$unit"
exec systemctl stop "$unit"
