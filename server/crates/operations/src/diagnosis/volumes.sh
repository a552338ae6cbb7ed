#!/bin/sh
# Prints the host's installation and boot, and then a line about the file system under each directory. Changes nothing.
# Arguments: the directories.
set -e
export LC_ALL=C
command -v findmnt >/dev/null || { echo 'findmnt is not installed' >&2 && exit 127; }

# Hosts from one image can share a machine ID, and configuration management can restore host keys.
cat /etc/machine-id /etc/ssh/ssh_host_*_key.pub 2>/dev/null | cksum
cat /proc/sys/kernel/random/boot_id

for directory in "$@"; do
  path=$(readlink -m -- "$directory")
  existing=$path
  # The test also triggers an automount.
  while [ -n "$existing" ] && [ ! -e "$existing/." ]; do existing=${existing%/*}; done

  # The last mount hides the others. findmnt escapes spaces and other bytes as \xNN.
  mount=$(findmnt -rnvo TARGET,FSROOT,SOURCE,UUID --target "${existing:-/}" | tail -n 1 | tr ' ' '|')
  [ -n "$mount" ]
  IFS='|' read -r target root source uuid <<END
$(env printf %b "$mount")
END
  created=''
  case $uuid:$root:$source in :/:/dev/*) created=$(stat -c %W -- "$target") ;; esac
  printf '%s\t%s\t%s\t%s\t%s\t%s\n' "$directory" "$target" "$source" "$uuid" "${created#0}" "${root%/}${path#"${target%/}"}"
done
