#!/bin/sh
# The samplers of mounts. `rules::hosts::mounts::Mount` parses each line of findmnt, which escapes bytes as \xNN.
# shellcheck disable=SC2154,SC3013 # See common.sh. `test -ef` is in POSIX.1-2024, and in every shell before it.
columns=TARGET,SOURCE,FSTYPE,OPTIONS,FSROOT
decoded() { env printf %b "$1"; }
nl='
'
# Sets $mount to the last of the selected mounts, which hides the others.
find_mount() { mount=$(findmnt -rnvo "$@") && mount=${mount##*"$nl"}; }
# Sets $existing to the path, or to the nearest directory above it. The test also triggers an automount.
find_existing() {
  existing=$1
  while [ ! -e "$existing/." ] && [ "$existing" != "${existing%/*}" ]; do existing=${existing%/*}; done
  existing=${existing:-/}
}

sample_volumes() {
  # Hosts from one image can share a machine ID, and configuration management can restore host keys.
  key installation
  cat /etc/machine-id /etc/ssh/ssh_host_*_key.pub | cksum
  read -r boot_id </proc/sys/kernel/random/boot_id
  key boot_id && echo "$boot_id"

  for directory in ${data:+"$data"} ${wal:+"$wal"}; do
    path=$(readlink -m -- "$directory") created=''
    find_existing "$path"

    # A whole disk without a readable UUID is known by its creation time.
    find_mount "$columns,UUID" --target "$existing"
    case ${mount#* } in /dev/*' / ') created=$(stat -c %W -- "$(decoded "${mount%% *}")") ;; esac
    key volume && printf '%s\n' "$directory" "$path" "${created#0}" "$mount"
  done
}

# Only a disk with a fault needs a name and a search.
sample_disk() {
  find_existing "$data"
  read -r blocks size inodes free_inodes <<END
$(stat -f -c '%a %S %c %d' -- "$existing")
END
  free=$((blocks * size))
  key free && printf %s "$free"
  fault=''
  [ -w "$existing" ] || { key read_only && fault=yes; }
  [ "$inodes" = 0 ] || [ "$free_inodes" != 0 ] || { key out_of_inodes && fault=yes; }
  [ -n "$fault" ] || [ "$free" -le 67108864 ] || return 0

  # Unlike findmnt, stat ignores a bind mount within one file system, whose other directories share the space.
  mount=$(stat -c %m -- "$existing/.")
  key disk && printf %s "$mount"
  key largest
  [ "$free" -gt 67108864 ] || timeout 3 find "$mount" -xdev -type f -size +1M -printf '%s %p\n' | sort -rn | head -n 3
}

# systemd also tracks the mounts that it did not make.
sample_mount_times() {
  started=$(systemctl show --property=ExecMainStartTimestampMonotonic --value -- "$unit")
  [ "$started" -gt 0 ] || return 0
  for directory in "$data" "$wal"; do
    find_mount TARGET --target "$directory" || continue
    mounted=$(systemctl show --property=ActiveEnterTimestampMonotonic --value -- "$(decoded "$mount")")
    if [ "$mounted" -gt "$started" ]; then key mounted_since_start; fi
  done
}

sample_mounts() {
  key real_paths
  readlink -m -- "$@" /tmp
  key mounts
  findmnt -rnvo "$columns" | head -n 2000
}

kubelet_rejects_swap() {
  # A kubelet that runs with swap now tolerates it.
  [ "$unit" = kubelet.service ] && ! grep -q ^/ /proc/swaps &&
    [ "$(state swap.target)" != masked ] && [ "$(state "$(systemd-escape --path --suffix=swap "$1")")" != masked ] &&
    ! systemctl cat kubelet.service | grep -q swapoff &&
    ! grep -qsaE 'failSwapOn"?: *false|fail-swap-on=false' /var/lib/kubelet/config.yaml \
      "/proc/$(systemctl show --property=MainPID --value kubelet.service)/cmdline"
}

# Describes what a boot mounts. Arguments: `fstab` or `unit`, the target, the source, the type and the options.
planned() {
  case $3 in /*) device=$3 ;; *=*) device=$(findfs "$3") ;; *) device=$3 ;; esac
  key "planned_$1" && printf '%s\n' "$(readlink -m -- "$2")" "$3" "$4" "$5" "$device"
  [ -e "$device" ] || return 0

  echo exists
  [ ! "$3" -ef "$2" ] || echo is_target
  [ "$4" != swap ] || ! kubelet_rejects_swap "$device" || echo stops_kubelet
  blkid -p -o export -s UUID -s TYPE "$device"
}
unit_value() { systemctl cat -- "$name.mount" | sed -n "s/^$1=//p" | tail -n 1; }

sample_boot_mounts() {
  ! command -v findmnt >/dev/null || key has_findmnt
  findmnt --fstab -rno TARGET,SOURCE,FSTYPE,OPTIONS | while read -r target source type options; do
    planned fstab "$(decoded "$target")" "$(decoded "$source")" "$type" "$options"
  done

  for directory in ${data:+"$data"} ${wal:+"$wal"}; do
    path=$(readlink -f -- "$directory")
    while [ -n "$path" ] && [ "$path" != / ]; do
      key ancestor && echo "$path"
      if find_mount "$columns" --mountpoint "$path"; then
        source=${mount#* } name=$(systemd-escape --path "$path")
        printf '%s %s\n' "$mount" "$(blkid -p -o value -s UUID "$(decoded "${source%% *}")")"
        # A generated unit outlasts its line in fstab until the next reload.
        if { [ "$(state "$name.mount")" != generated ] && starts "$name.mount"; } || [ "$(state "$name.automount")" = enabled ]; then
          planned unit "$path" "$(unit_value What)" '' "$(unit_value Options)"
        fi
      fi
      path=${path%/*}
    done
  done
}
