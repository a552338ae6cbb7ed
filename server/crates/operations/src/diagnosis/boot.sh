#!/bin/sh
# Prints what a boot would change for a member, as `key=value` lines. Changes nothing.
# Follows units.sh. Arguments: etcd's unit, container engine and container (each can be empty), and its directories.
# shellcheck disable=SC3013 # `test -ef` is in POSIX.1-2024, and in every shell before it.
unit=$1 engine=$2 container=$3
shift 3

if [ -n "$unit" ]; then
  starts "$unit" || echo "disabled=$unit"
else
  case $engine in
    *podman)
      starts podman-restart.service || echo disabled=podman-restart.service
      # In older releases, that unit starts only the containers with the policy `always`.
      systemctl cat podman-restart.service | grep -qE '^ExecStart=.*(unless-stopped|should-start-on-boot)' ||
        "$engine" ps --filter restart-policy=unless-stopped --filter "name=(^|[-_])$container([-_][0-9]+)?\$" --format 'unless_stopped={{.Names}}'
      ;;
    *docker) starts docker.service || starts snap.docker.dockerd.service || echo disabled=docker.service ;;
  esac
fi
if [ "$unit" = kubelet.service ]; then
  for runtime in containerd.service crio.service; do
    ! systemctl is-active --quiet "$runtime" || starts "$runtime" || is_wanted "$runtime" || echo "disabled=$runtime"
  done
fi

kubelet_rejects_swap() {
  # A kubelet that runs with swap now tolerates it.
  [ "$unit" = kubelet.service ] && ! grep -q ^/ /proc/swaps &&
    [ "$(state swap.target)" != masked ] && [ "$(state "$(systemd-escape --path --suffix=swap "$1")")" != masked ] &&
    ! systemctl cat kubelet.service | grep -q swapoff &&
    ! grep -qsaE 'failSwapOn"?: *false|fail-swap-on=false' /var/lib/kubelet/config.yaml \
      "/proc/$(systemctl show --property=MainPID --value kubelet.service)/cmdline"
}

device_of() { case $1 in /*) echo "$1" ;; *=*) findfs "$1" 2>/dev/null ;; *) echo "$1" ;; esac; }
tag_of() { blkid -p -o value -s "$1" "$2" 2>/dev/null; }
mounted() { findmnt -nvo "$1" --mountpoint "$2" | tail -n 1; }
# Sets $source and $options to those of the entry that fstab mounts at $1 during a boot.
is_in_fstab() {
  options=$(findmnt --fstab -fno OPTIONS --mountpoint "$1") || return
  case ,$options, in *,x-systemd.automount,*) ;; *,noauto,*) return 1 ;; esac
  source=$(findmnt --fstab -fno SOURCE --mountpoint "$1")
  # A replaced disk has another UUID.
  device=$(device_of "$source")
  case $device in '') false ;; /dev/*) [ -e "$device" ] ;; esac
}
# Whether $source with $options is known to differ from the current mount at $1.
differs() {
  case ,$options, in
    *,bind,* | *,rbind,*) [ ! "$source" -ef "$1" ]; return ;;
    *,subvol=*)
      subvolume=${options##*subvol=} subvolume=${subvolume%%,*} subvolume=${subvolume%/}
      [ "/${subvolume#/}" = "$(mounted FSROOT "$1")" ] || return 0
      ;;
  esac
  # UUIDs also match for the several names of a volume, and for the several devices of a btrfs.
  planned=$(tag_of UUID "$(device_of "$source")") current=$(tag_of UUID "$(mounted SOURCE "$1")")
  [ -n "$planned" ] && [ -n "$current" ] && [ "$planned" != "$current" ]
}
unit_value() { systemctl cat -- "$name.mount" 2>/dev/null | sed -n "s/^$1=//p" | tail -n 1; }
has_mount_unit() {
  name=$(systemd-escape --path "$1")
  source=$(unit_value What) options=$(unit_value Options)
  # A generated unit outlasts its line in fstab until the next reload.
  { [ "$(state "$name.mount")" != generated ] && starts "$name.mount"; } || [ "$(state "$name.automount")" = enabled ]
}
for directory in "$@"; do
  # Each mount on the way to the directory is needed.
  path=$(readlink -f -- "$directory")
  while [ -n "$path" ] && [ "$path" != / ]; do
    case $(mounted FSTYPE "$path") in
      zfs) ;;
      '') ! is_in_fstab "$path" || [ "$source" -ef "$path" ] || echo "contradicted=$source at $path" ;;
      tmpfs | ramfs) echo "volatile=$path" ;;
      *)
        if is_in_fstab "$path" || has_mount_unit "$path"; then
          ! differs "$path" || echo "contradicted=$source at $path"
        else
          echo "unmounted=$path"
        fi
        ;;
    esac
    path=${path%/*}
  done
done

# Entries whose disk is missing or has another file system. findmnt escapes spaces as \x20.
findmnt --fstab -rno SOURCE,TARGET,FSTYPE,OPTIONS | while read -r source target type options; do
  case $source in //*) continue ;; /* | *=*) ;; *) continue ;; esac
  device=$(device_of "$(env printf %b "$source")")
  if [ ! -e "$device" ]; then
    echo "unmountable=$target $type ${options:-defaults} $source does not exist"
  elif [ "$type" = swap ]; then
    case ,$options, in *,noauto,*) ;; *) ! kubelet_rejects_swap "$device" || echo "swap=$source" ;; esac
  else
    found=$(tag_of TYPE "$device")
    case $type:$found in ext?:xfs | ext?:btrfs | xfs:ext? | xfs:btrfs | btrfs:ext? | btrfs:xfs)
      echo "unmountable=$target $type ${options:-defaults} $source has the type $found" ;;
    esac
  fi
done

command -v findmnt >/dev/null && echo end=1
