#!/bin/sh
# Starts the remaining arguments as a job. They are not on the unit's command line, where systemd would expand them.
# `variables` is "true" if the input sets environment variables.
# shellcheck disable=SC2154 # See locate.sh.
set -eu
umask 077
limit=$2 variables=$3
shift 3
mkdir -p -- "$base"
exec 9>"$base/.lock"
flock 9
if [ -e "$dir" ]; then echo already; exit 0; fi
trap '[ -n "${kept-}" ] || rm -rf -- "$dir"' EXIT
mkdir -- "$dir"
printf '%s\0' "$@" >"$dir/args"
cat /proc/sys/kernel/random/boot_id >"$dir/boot"
[ "$variables" = false ] || cat >"$dir/env"
# Allocated now, so that the result can be written even if the job fills the disk.
echo 255 >"$dir/rc.tmp"
cat >"$dir/run" <<'END'
exec >"$1/out" 2>&1 </dev/null
cd /
[ ! -e "$1/env" ] || { . "$1/env"; rm -f -- "$1/env"; }
xargs -0 -x -a "$1/args" -- /bin/sh -c '"$@"; printf "%03d\n" $? 1<>"$0/rc.tmp"' "$1" timeout -k 10 "$2"
mv -- "$1/rc.tmp" "$1/rc"
END
sync -- "$dir/boot"
systemd-run --unit="$unit" --collect --quiet --no-block -- /bin/sh "$dir/run" "$dir" "$limit" 9>&-
kept=1
echo started
