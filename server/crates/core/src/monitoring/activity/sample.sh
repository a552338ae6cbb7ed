#!/bin/sh
# Measures etcd's connections and the host's processes, before and after a pause. Changes nothing. host.rs reads the output.
# Arguments: the pause in seconds, the peer port, then the output of locate.sh.
# shellcheck disable=SC2086,SC3013 # $enter is a list of words. `test -ef` is in POSIX.1-2024.
seconds=$1 peer_port=$2 pid=${3:-0}
exec 2>/dev/null
date '+now %s'
[ -d "/proc/$pid" ] || exit 0
shift 3

served="sport = :$1" dialed="dport = :$1"
for port; do served="$served or sport = :$port" dialed="$dialed or dport = :$port"; done
enter=''
[ "/proc/$pid/ns/net" -ef /proc/self/ns/net ] || enter="nsenter --net --target=$pid"

# Shortens each socket of `ss -i` to one line.
condense() {
  awk -v phase="$1" -v peer=":$peer_port\$" '
    function field(name) { return match($0, "[ \t]" name "[0-9.]+") ? substr($0, RSTART, RLENGTH) : 0 }
    function value(name, text) { text = field(name); sub(/.*[:\/]/, "", text); return text }
    /^[A-Z]/ { queue = $3; here = $4; there = $5; next }
    here ~ peer || there ~ peer {
      print "peer", phase, here, there, value("rtt:"), value("data_segs_out:"), value("retrans:[0-9]+/"); next
    }
    ++count <= 25000 {
      print "client", phase, here, there, queue, value("bytes_acked:"), value("bytes_received:"), value("data_segs_in:")
    }'
}

# Adds up the processes of each control group. The figures of a process include those of its finished children.
processes() {
  printf '%s\n' /proc/[0-9]* | awk -v phase="$1" -v etcd="/proc/$pid" '
    function slurp(file, text, line) { while ((getline line <file) > 0) text = text line "\n"; close(file); return text }
    function number(text, name) { return match(text, name "[ \t]+[0-9]+") ? substr(text, RSTART + length(name), RLENGTH - length(name)) + 0 : 0 }
    function group(process, text) {
      text = slurp(process "/cgroup")
      if (match(text, /0::\/[^\n]+/) || match(text, /name=systemd:[^\n]*/)) text = substr(text, RSTART, RLENGTH)
      sub(/[^\/]*/, "", text); gsub(/[ \n]/, "", text)
      return text
    }
    function throttled_micros(unit, text) {
      if (!match(text = slurp(etcd "/cgroup"), /[:,]cpu(,cpuacct)?:[^\n]*/)) return number(slurp("/sys/fs/cgroup" unit "/cpu.stat"), "throttled_usec")
      # cgroup v1 has a tree for each controller, and counts nanoseconds.
      text = substr(text, RSTART, RLENGTH); sub(/[^\/]*/, "", text)
      return number(slurp("/sys/fs/cgroup/cpu" text "/cpu.stat"), "throttled_time") / 1000
    }
    BEGIN { own = group("/proc/self") }
    match(stat = slurp($0 "/stat"), /\(.*\) /) {
      name = substr(stat, RSTART + 1, RLENGTH - 3); split(substr(stat, RSTART + RLENGTH), f, " ")
      if (f[2] == 2 || $0 == "/proc/1" || $0 == "/proc/2") next
      unit = group($0); ticks = f[12] + f[13] + f[14] + f[15]
      if ($0 == etcd) {
        printf "etcd %s %.0f %.0f %.0f %.0f %.0f %d\n", phase, ticks, f[10], throttled_micros(unit),
          number(slurp($0 "/status"), "VmRSS:"), number(slurp($0 "/limits"), "Max open files"), number(slurp("/sys/fs/cgroup" unit "/cgroup.events"), "frozen")
      } else if (unit != own) {
        io = slurp($0 "/io"); bytes = number(io, "\nread_bytes:") + number(io, "\nwrite_bytes:")
        cpu[unit] += ticks; disk[unit] += bytes; blocked[unit] += f[1] == "D"
        rank = f[12] + f[13] + (f[1] ~ /[DR]/ ? 1e12 : 0)
        if (rank >= best[unit]) { best[unit] = rank; gsub(/[^!-~]/, "_", name); command[unit] = name }
      }
    }
    END { for (unit in cpu) printf "unit %s /%s %s %.0f %.0f %d\n", phase, unit, command[unit], cpu[unit], disk[unit], blocked[unit] }'
}

# Prints the statistics file of each whole disk below a block device, such as a logical volume.
disks() {
  for device; do
    set -- "$device"/slaves/*
    if [ -e "$1" ]; then (disks "$@"); elif [ -e "$device/partition" ]; then realpath -e "$device/../stat"; else realpath -e "$device/stat"; fi
  done
}
wal=$(find "/proc/$pid/fd" -lname '*.wal' -exec stat -Lc %d {} \; -quit)
wal_disks=$(disks "/sys/dev/block/$((wal >> 8 & 4095)):$((wal & 255 | wal >> 12 & 1048320))" | sort -u)

snapshot() {
  read -r uptime _ </proc/uptime
  read -r _ cpu </proc/stat
  waiting=0
  for task in "/proc/$pid/task/"*; do read -r _ delay _ <"$task/schedstat" && waiting=$((waiting + delay)); done
  echo "host $1 $uptime $waiting $cpu"
  [ -z "$wal_disks" ] || awk -v phase="$1" '{ sectors += $3 + $7 } END { printf "disk %s %.0f\n", phase, sectors * 512 }' $wal_disks
  $enter ss -Htin state established state close-wait "$served or sport = :$peer_port or dport = :$peer_port" | condense "$1"
}

processes before
snapshot before
# The kernel reports each socket that ends. Clients such as etcdctl appear in no snapshot.
$enter timeout "$seconds" stdbuf -oL ss -EHtina "$served" | condense closed &
ticks='' count=0
while read -r uptime _ </proc/uptime && read -r _ _ state _ <"/proc/$pid/stat"; do
  ticks="$ticks $uptime $state" count=$((count + 1))
  [ "$count" -le "$seconds" ] || break
  sleep 1
done
wait
snapshot after
processes after

echo "ticks$ticks"
find "/proc/$pid/fd" -perm 300 -xtype f ! -lname '*.wal' ! -lname '*.tmp' -printf 'log_file\n' -quit
set -- "/proc/$pid/fd/"*
echo "descriptors $#"
$enter ss -Htnp state established "$dialed" | awk -F '"' -v etcd="pid=$pid," '
  NF > 1 && NR <= 25000 { split($1, f, " "); gsub(/[^!-~]/, "_", $2); print (index($3, etcd) ? "gateway" : "owner"), f[3], $2 }'
