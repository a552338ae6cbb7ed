#!/bin/bash
# lab.sh - N Debian test hosts on this one machine: real systemd (PID 1), real sshd, own IP, own disk tree.
# A host = systemd-nspawn --boot on an overlayfs, in its own network namespace, on the bridge lab0.
# Needs root. Hosts reach each other and this machine's bridge address, nothing else (no routing, no NAT).
# Beside it: lib/setup.sh (preconditions, owner, packages, base image, etcd mirror), lib/hosts.sh (boot, disk, cables, faults).
set -euo pipefail

LAB=${LAB_DIR:-/var/lib/quorate-lab}  # all state lives here, outside of any checkout, so that every checkout finds the cache
NET=10.77.0                           # host I is $NET.1I, the bridge (and the download mirror) is $NET.1
MIRROR_PORT=${LAB_MIRROR_PORT:-8000}
OWNER=${LAB_OWNER:-lab.sh in $LAB}    # who says so in the lock; `make demo` and `make test` name themselves
OWNER_FILE=/run/quorate-lab.owner
MAX=9
HERE=$(cd "$(dirname "$0")" && pwd)
CG=$LAB/cg CACHE=$LAB/cache HOSTS=$LAB/hosts

usage() {
  cat <<END
usage: lab.sh COMMAND                      (I, J: host numbers 1..$MAX; host I is lab<I>, $NET.1<I>)
  check              list the requirements that this machine does not meet
  setup              install packages, build the base image and fetch etcd (once; 'up' runs it)
  mirror [VERSION]   fetch Debian's etcd releases and build or download the current ones, or one (no root needed if LAB_DIR is writable)
  up [--take] N      create the missing hosts among 1..N and boot those that are off
                     fails if the lab has another owner; --take removes that lab first
  down [--take]      delete all hosts and keep the cache; needs --take if the lab has another owner
  purge              delete all hosts and the cache, regardless of the owner
  status             print the state of each host
  owner              print the lab's owner, if any
  ssh I [CMD..]      run CMD on host I (LAB_USER=root by default; ops: sudo without password)
  exec I CMD..       run CMD on host I without ssh (works without a network)
  kill I..           power off immediately
  start I..          boot with the existing disk
  wipe I..           reinstall with a new disk and new host keys
  pause I / resume I freeze or unfreeze all processes of host I
  partition I [J..]  drop packets between host I and hosts J (default: all others); this machine still reaches I
  unplug I           disconnect host I from the network
  slow I MS [LOSS%]  add MS milliseconds of latency in each direction, and optional packet loss
  narrow I KBIT      limit the traffic to host I to KBIT kbit/s
  distant MS KBIT I.. connect this machine to hosts I through one link with this round trip and rate
  slowdisk I IOPS    limit write operations per second (0: no limit)
  throttle I KIB     limit disk reads and synced writes to KIB KiB per second each (0: no limit)
  volatile I         give host I a disk of its own, on which 'kill' loses unsynced data, and reboot the host
  filldisk I         leave no free space on a volatile disk
  ports I N          also accept SSH logins on N ports starting at 3001, to simulate N hosts
  install I PKG..    install Debian packages on host I; the first use downloads and caches them
  layer NAME [I..]   build the layer kubernetes, docker or podman (once), and reboot hosts I with it below their disks
  heal I             undo partition, unplug, slow, narrow, distant and filldisk for host I
  forwarding I       allow SSH forwarding, as a jump host needs
  debian13 I..       like wipe, but with Debian 13
  vm I               like wipe, but as a VM that enforces SELinux; it supports kill, start, ssh and exec
  env                print the addresses, key, user names and mirror URL as shell variables
environment: LAB_DIR (default /var/lib/quorate-lab), LAB_OWNER, LAB_MIRROR_PORT, LAB_ARCHIVE (a Debian archive, if apt has no bookworm)
END
}

die() { echo "lab: $*" >&2; exit 1; }
say() { echo "lab: $*" >&2; }
num() { [[ ${1:-} =~ ^[1-$MAX]$ ]] || die "invalid host number '${1:-}'; expected 1..$MAX"; }
nums() { local i; [[ $# -gt 0 ]] || die "missing host number"; for i in "$@"; do num "$i"; known "$i"; done; }
ip_of() { echo "$NET.1$1"; }
known() { [[ -d $HOSTS/$1/upper ]] || die "host $1 does not exist"; }
all_hosts() { local d; for d in "$HOSTS"/[1-9]; do [[ -d $d/upper ]] && basename "$d"; done; return 0; }
running() { grep -qs '^populated 1' "$CG/lab/h$1/cgroup.events"; }
lock() { exec 9>/run/quorate-lab.lock; flock 9; }
unlock() { exec 9>&-; } # before waiting for a host, so that another test may act on its own hosts meanwhile

# Hosts outlive the caller: nothing that it has open (its own locks, pipes) may stay open in them.
for fd in /proc/$$/fd/*; do fd=${fd##*/}; ((fd <= 2 || fd == 255)) || eval "exec $fd>&-"; done

. "$HERE/lib/setup.sh"
. "$HERE/lib/hosts.sh"
. "$HERE/lib/hardening.sh"
. "$HERE/lib/layers.sh"
. "$HERE/lib/distance.sh"
. "$HERE/lib/vm.sh"

take_all_down() {
  local i
  for i in $(all_hosts); do remove "$i"; done
  for ((i = 1; i <= MAX; i++)); do uncable "$i"; done
  [[ ! -d $CG/lab ]] || { end_cgroup mirror; find "$CG/lab" -depth -type d -exec rmdir {} +; }
  ip link del lab0 2>/dev/null || true
  ! mountpoint -q "$CG" || umount "$CG"
  rm -rf "$LAB"/known_hosts "$LAB"/*.log "$OWNER_FILE"
}

down() {
  local now=
  [[ ! -e $OWNER_FILE ]] || now=$(owner_says)
  [[ -z $now || $now = "$OWNER" || ${1:-} = --take ]] || die "the lab belongs to '$now'; use 'down --take' to remove it anyway"
  take_all_down
}

up() {
  local i n take= t0; t0=$(date +%s.%N)
  [[ ${1:-} != --take ]] || { take=1; shift; }
  n=${1:-3}; num "$n"
  own "$take"
  setup; network 9>&-
  for ((i = 1; i <= n; i++)); do [[ -e $HOSTS/$i/created ]] || { remove "$i"; create "$i"; }; boot "$i" 9>&-; done
  unlock
  for ((i = 1; i <= n; i++)); do wait_ssh "$i"; done
  say "$n hosts up in $(awk -v a="$t0" -v b="$(date +%s.%N)" 'BEGIN{printf "%.1f",b-a}') s"
}

cmd=${1:-help}; [[ $# = 0 ]] || shift
case $cmd in
  up|setup|check) preconditions ;;
  down|purge|kill|start|wipe|partition|unplug|heal|slow|distant|slowdisk|throttle|volatile|filldisk|ports|install|layer|forwarding|debian13|vm|pause|resume|status|exec)
    [[ $(id -u) = 0 ]] || die "'$cmd' needs root, but the user is $(id -un); run it with sudo" ;;
esac
case $cmd in up|down|purge|setup|kill|start|wipe|partition|unplug|heal|slow|distant|volatile) mkdir -p "$LAB"; lock ;; esac
case $cmd in
  check) say "all preconditions are met" ;;
  setup) setup 9>&- ;;
  mirror) mkdir -p "$CACHE"; make_mirror; add_current_releases "$@" ;;
  up) up "$@" ;;
  down) down "$@" ;;
  purge) take_all_down; rm -rf "$CACHE" "$HOSTS" "$CG" "$LAB"/{key,key.pub,ssh_config,lock} ;;
  status) status ;;
  owner) [[ ! -e $OWNER_FILE ]] || owner_says ;;
  env) env_vars ;;
  ssh) nums "${1:-}"; do_ssh "$@" ;;
  exec) nums "${1:-}"; inside "$@" ;;
  kill) nums "$@"; for i in "$@"; do power_cut "$i"; drop_unsynced "$i"; done ;;
  start)
    nums "$@"; network 9>&-
    for i in "$@"; do boot "$i" 9>&-; done
    unlock; for i in "$@"; do wait_ssh "$i"; done ;;
  wipe)
    nums "$@"; for i in "$@"; do remove "$i"; done
    network 9>&-
    for i in "$@"; do create "$i"; boot "$i" 9>&-; done
    unlock; for i in "$@"; do wait_ssh "$i"; done ;;
  pause|resume)
    nums "${1:-}"; [[ $cmd = pause ]] && f=1 || f=0; echo $f >"$CG/lab/h$1/cgroup.freeze" ;;
  partition)
    nums "${1:-}"; i=$1; shift
    # shellcheck disable=SC2048
    for j in ${*:-$(all_hosts)}; do
      nums "$j"; [[ $i = "$j" ]] || { wrong_neighbour add "$i" "$j"; wrong_neighbour add "$j" "$i"; }
    done ;;
  forwarding) nums "${1:-}"; allow_forwarding "$1" ;;
  debian13)
    nums "$@"; use_suite trixie
    (flock 8; make_base) 8>"$CACHE/base.lock"
    lock; for i in "$@"; do remove "$i"; create "$i"; boot "$i" 9>&-; done
    unlock; for i in "$@"; do wait_ssh "$i"; done ;;
  vm)
    nums "${1:-}"; prepare_vm_base
    lock; remove "$1"; create "$1"; unlock
    make_vm_disk "$1"; boot "$1"; wait_ssh "$1"; set_vm_clock "$1" ;;
  unplug) nums "${1:-}"; ip link set "v$1" down ;;
  slow) nums "${1:-}"; [[ ${2:-} =~ ^[0-9]+$ ]] || die "expected a delay in milliseconds"; slow "$1" "$2" "${3:-0}" 9>&- ;;
  narrow) nums "${1:-}"; tc qdisc replace dev "v$1" root tbf rate "${2:?expected kbit/s}kbit" burst 32k latency 100ms ;;
  distant) nums "${@:3}"; distant "$@" 9>&- ;;
  slowdisk) nums "${1:-}"; [[ ${2:-} =~ ^[0-9]+$ ]] || die "expected a number of writes per second"; slowdisk "$1" "$2" ;;
  throttle) nums "${1:-}"; [[ ${2:-} =~ ^[0-9]+$ ]] || die "expected KiB per second"; throttle "$1" "$2" ;;
  volatile) nums "${1:-}"; volatile_disk "$1"; boot "$1" 9>&-; unlock; wait_ssh "$1" ;;
  filldisk) nums "${1:-}"; filldisk "$1" ;;
  ports) nums "${1:-}"; [[ ${2:-} =~ ^[1-9][0-9]*$ ]] || die "expected a number of ports"; more_ports "$1" "$2" ;;
  install) nums "${1:-}"; [[ $# -gt 1 ]] || die "missing package name"; use_suite_of "$1"; install_packages "$@" ;;
  layer) [[ $# -lt 2 ]] || use_suite_of "$2"; build_layer "${1:-}"; shift; [[ $# = 0 ]] || { nums "$@"; attach_layer "$@"; } ;;
  heal)
    nums "${1:-}"; heal "$1"
    ! running "$1" || ip link set "v$1" up ;;
  help|-h|--help) usage ;;
  *) usage >&2; exit 2 ;;
esac
