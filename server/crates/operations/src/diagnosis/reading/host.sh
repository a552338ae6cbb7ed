#!/bin/sh
# Prints NUL-terminated key=value records about what etcd runs with on this host. Changes nothing.
# Arguments: etcd's PID or 0, its user, its data and WAL directories, a pattern for firewall rules, the host names to
# resolve, the unit, `files` if its files are needed, and the paths that etcd opens.
# shellcheck disable=SC2086 # Lists of words.
export LC_ALL=C PATH="$PATH:/usr/sbin:/sbin"
pid=$1 user=$2 data=$3 wal=$4 rules=$5 names=$6 unit=$7 needs_files=$8
shift 8
exec 2>/dev/null
key() { printf '\000%s=' "$1"; }

if [ "$pid" != 0 ]; then
  printf '\000'
  sed -z 's/^/variable=/' "/proc/$pid/environ"
  while IFS=: read -r id _ path; do [ "$id" != 0 ] || group=/sys/fs/cgroup$path; done <"/proc/$pid/cgroup"
  key process
  grep -aHs . "/proc/$pid/limits" "/proc/$pid/status" "/proc/$pid/oom_score_adj" "/proc/$pid/attr/current" "$group/memory.max" \
    "$group/memory.high" "$group/cpu.max" "$group/io.max" "$group/pids.max" "$group/cgroup.freeze"
fi

key kernel
cd /proc/sys && grep -Hs . kernel/osrelease kernel/hostname kernel/pid_max kernel/random/boot_id fs/nr_open fs/file-max \
  vm/overcommit_memory vm/max_map_count vm/swappiness net/core/somaxconn net/netfilter/nf_conntrack_max \
  net/ipv4/ip_local_port_range net/ipv4/ip_local_reserved_ports net/ipv4/ip_nonlocal_bind net/ipv4/conf/all/rp_filter \
  net/ipv4/tcp_keepalive_time net/ipv4/tcp_retries2 net/ipv4/tcp_tw_reuse net/ipv4/tcp_mtu_probing net/ipv4/tcp_rmem \
  net/ipv4/tcp_wmem net/ipv4/tcp_timestamps net/ipv6/conf/all/disable_ipv6 net/ipv6/conf/lo/disable_ipv6 \
  /proc/cmdline /sys/devices/system/cpu/online /sys/fs/selinux/enforce /sys/fs/cgroup/system.slice/memory.max \
  /sys/fs/cgroup/system.slice/memory.high /sys/fs/cgroup/system.slice/cpu.max /sys/fs/cgroup/system.slice/pids.max
key memory
grep -E '^(MemTotal|SwapTotal):' /proc/meminfo

key systemd_variables
systemctl show-environment
configuration='/etc/hosts /etc/resolv.conf /etc/nsswitch.conf'
for file in /etc/systemd/system.conf /usr/lib/systemd/system.conf.d/*.conf /etc/systemd/system.conf.d/*.conf /run/systemd/system.conf.d/*.conf; do
  [ ! -f "$file" ] || configuration="$configuration $file"
done
key configuration
grep -Hsv -m 500 '^[[:space:]]*\(#\|$\)' $configuration
related=${unit:+$(systemctl show --property=Conflicts,ConflictedBy,Requires,Requisite,BindsTo,PartOf,TriggeredBy -- "$unit")}
key relations
echo "$related"
key related
echo "$related" | grep -oE '[^ =]+\.(service|timer|path)' | xargs -r systemctl show --property=Id,ActiveState --
unit_files=${needs_files:+$(systemctl show --property=FragmentPath,DropInPaths --value -- "$unit")}
key unit_files
[ -z "$unit_files" ] || grep -Hs '' $unit_files

key files
stat --printf='%n\t%F\t%U:%G\t%a\t%s\t%.3Z\t%N\n' -- "$@" $configuration $unit_files
key targets
stat -L --printf='%n\t%U:%G\t%a\t%C\n' -- "$@"
key attributes
lsattr -d -- "$@"
key contents
find -L "$@" -maxdepth 0 -type f -size -1024k ! -path '*/member/*' -exec sha256sum -- {} +
key entries
find "$data/" "$wal/" -mindepth 1 -maxdepth 3 \( -name '*aside*' -o -name lost+found \) -prune -o -printf '%p\t%y\t%s\n' | head -n 300
key account
id -- "$user"
key paths
readlink -m -- "$@" /tmp
key mounts
head -n 2000 /proc/self/mounts

key addresses
ip -o address show scope global || key failed_network
key links
ip -o link
key routes
ip route | head -n 500
ip rule
ip neighbor show nud permanent
key queues
tc qdisc show

for name in $names; do
  key "name $name"
  timeout 2 getent ahosts "$name" || echo "status $?"
done

key firewall
if command -v iptables-save >/dev/null || command -v nft >/dev/null; then
  { iptables-save; ip6tables-save; nft --stateless list ruleset; } | grep -E "$rules" | grep -Ev 'KUBE-|cali|f2b-' | head -n 2000
else
  key failed_firewall
fi
key end
