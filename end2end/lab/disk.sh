#!/bin/bash
# disk.sh create|cut|remove DIR - a disk that loses its unsynced data in a power cut. Needs root.
# Killing processes is not enough, because their writes stay in this machine's page cache.
set -euo pipefail
dir=$(realpath -m "${2:?usage: disk.sh create|cut|remove DIR}")
image=$dir.img
SIZE=32G # sparse

die() { echo "disk: $*" >&2; exit 1; }

# Always uses a new loop device, because another mount namespace can keep the stopped file system alive on the old one.
attach() {
  local device status=0
  mkdir "$dir"
  device=$(losetup --find --show "$image")
  mount -t xfs -o nouuid "$device" "$dir" || status=$?
  losetup --detach "$device" # takes effect at the last unmount
  return $status
}

# Stops the file system without flushing it. The call stops whichever file system holds the path, so check that first.
detach() {
  local device
  device=$(findmnt --noheadings --output SOURCE --mountpoint "$dir") || die "$dir is not a mount point"
  [[ $(losetup --noheadings --output BACK-FILE "$device") = "$image" ]] || die "$dir is not mounted from $image"

  xfs_io -x -c shutdown "$dir"
  umount --lazy --no-canonicalize "$dir"
  rmdir "$dir" # also unmounts it in other namespaces
}

case $1 in
  create)
    truncate --size=$SIZE "$image"
    mkfs.xfs -q -f "$image"
    mv "$dir" "$dir.old"
    attach
    cp -a "$dir.old/." "$dir"
    sync -f "$dir"
    rm -rf "$dir.old" ;;
  cut) detach; attach ;;
  remove)
    ! mountpoint -q "$dir" || detach
    rm -rf "$image" "$dir.old" ;;
  *) die "unknown command $1" ;;
esac
