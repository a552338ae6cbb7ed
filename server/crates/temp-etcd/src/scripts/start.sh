#!/bin/sh
# Starts the temporary etcd as a transient unit. `script` is the text of run.sh, which gets the remaining arguments.
# They contain nothing that systemd would expand.
set -eu
umask 077
scratch=$1 unit=$2 limit=$3 sum=$4 script=$5
shift 5

echo "$sum  $scratch/etcd.tar.gz" | sha256sum --check --strict --quiet - >&2
printf %s "$script" >"$scratch/run"

bin=$scratch/bin
if findmnt -no OPTIONS -T "$scratch" | grep -qw noexec; then bin=/usr/local/lib/$unit; fi
mkdir -p "$bin"

systemd-run --unit="$unit" --collect --quiet --no-block \
  --description='Quorate restore drill' \
  --property=RuntimeMaxSec="$limit" --property=KillSignal=SIGKILL --property=TimeoutStopSec=60 \
  --property=ExecStopPost="/bin/rm -rf $scratch/data $bin $scratch/snapshot.db $scratch/etcd.tar.gz" \
  --property=RuntimeDirectory="$unit" --property=RuntimeDirectoryMode=0711 \
  --property=PrivateNetwork=yes --property=NoNewPrivileges=yes --property=CapabilityBoundingSet= \
  --property=ProtectSystem=strict --property=ReadWritePaths="$scratch ${bin#"$scratch/bin"}" --property=ProtectHome=yes \
  --property=CPUWeight=10 --property=IOWeight=10 --property=IOSchedulingClass=idle --property=Nice=19 \
  --property=OOMScoreAdjust=1000 \
  -- /bin/sh "$scratch/run" "$scratch" "$bin" "$(readlink /proc/self/ns/net)" "$@"
