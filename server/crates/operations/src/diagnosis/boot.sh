#!/bin/sh
# Prints what a boot would change for a member, as `key=value` lines. Changes nothing.
# Arguments: etcd's unit, its container engine (both can be empty), and the directories with its data.
unit=$1 engine=$2
shift 2
export LC_ALL=C
state() { systemctl is-enabled -- "$1" 2>/dev/null; }
is_wanted() { systemctl list-dependencies --reverse --all --plain -- "$1" | grep -qE ' (multi-user|graphical|local-fs|remote-fs)\.target$'; }
starts() {
  case $(state "$1") in
    enabled) ;;
    static | generated | indirect | alias) is_wanted "$1" ;;
    *) false ;;
  esac
}

if [ -n "$unit" ]; then
  starts "$unit" || echo "disabled=$unit"
else
  case $engine in
    *podman) starts podman-restart.service || echo disabled=podman-restart.service ;;
    *docker) starts docker.service || starts snap.docker.dockerd.service || echo disabled=docker.service ;;
  esac
fi
if [ "$unit" = kubelet.service ]; then
  for runtime in containerd.service crio.service; do
    ! systemctl is-active --quiet "$runtime" || starts "$runtime" || is_wanted "$runtime" || echo "disabled=$runtime"
  done
fi

is_in_fstab() {
  options=$(findmnt --fstab -no OPTIONS --mountpoint "$1") || return
  case ,$options, in *,x-systemd.automount,*) ;; *,noauto,*) return 1 ;; esac
  # A replaced disk has another UUID.
  device=$(findmnt --fstab --evaluate -fno SOURCE --mountpoint "$1")
  case $device in '' | *=*) false ;; /dev/*) [ -e "$device" ] ;; esac
}
has_mount_unit() {
  name=$(systemd-escape --path "$1")
  # A generated unit outlasts its line in fstab until the next reload.
  { [ "$(state "$name.mount")" != generated ] && starts "$name.mount"; } || [ "$(state "$name.automount")" = enabled ]
}
for directory in "$@"; do
  # Each mount on the way to the directory is needed.
  path=$(readlink -f -- "$directory")
  while [ -n "$path" ] && [ "$path" != / ]; do
    case $(findmnt -no FSTYPE --mountpoint "$path" | tail -n 1) in
      '' | zfs) ;;
      tmpfs | ramfs) echo "volatile=$path" ;;
      *) is_in_fstab "$path" || has_mount_unit "$path" || echo "unmounted=$path" ;;
    esac
    path=${path%/*}
  done
done

# Prints nftables files and the files that they include.
with_includes() (
  depth=$1
  shift
  cat "$@" </dev/null
  [ "$depth" -gt 0 ] && cd /etc || exit
  # shellcheck disable=SC2046 # An include can be a pattern.
  with_includes $((depth - 1)) $(sed -n 's/^[[:space:]]*include "\(.*\)".*/\1/p' "$@" </dev/null)
)
# Prints the allowances of firewalld's zones as rules. Each other packet is rejected.
zone_rules() {
  sed -nE 's/^ *(ports|services|sources): /accept /p; s/^[[:space:]]*(rule .*)/\1/p'
  echo reject
}
current_rules() {
  if systemctl is-active --quiet firewalld; then firewall-cmd --list-all-zones | zone_rules; else
    nft -nn list ruleset
    iptables-save -t filter
  fi
}
saved_rules() {
  if starts firewalld.service; then firewall-offline-cmd --list-all-zones | zone_rules; fi
  if starts nftables.service; then with_includes 3 /etc/nftables.conf /etc/sysconfig/nftables.conf; fi
  if starts netfilter-persistent.service || starts iptables.service; then cat /etc/iptables/rules.v[46] /etc/sysconfig/iptables; fi
  if grep -qx ENABLED=yes /etc/ufw/ufw.conf; then cat /etc/ufw/*.rules; fi
}
# A Kubernetes node can have many thousands of other rules.
current_rules 2>/dev/null | grep -iE 'accept|drop|reject|chain ' | grep -v 'KUBE-S[EV][PC]' | head -n 5000 | sed 's/^/current=/'
saved_rules 2>/dev/null | head -n 5000 | sed 's/^/saved=/'

command -v findmnt >/dev/null && echo end=1
