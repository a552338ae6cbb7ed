#!/bin/sh
# The first part of process.sh and trial.sh. It consumes these arguments: the unit's sandbox (`none`, `static`, `dynamic`
# or `container`), a PID or 0, and the unit's user, group and ambient capabilities.
# shellcheck disable=SC3013 # `test -ef` is in POSIX.1-2024, and in every shell before it.
export LC_ALL=C PATH="$PATH:/usr/sbin:/sbin"
sandbox=$1 pid=$2 user=$3 group=$4 capabilities=$5
shift 5

# Sets two command prefixes: $as_user has the unit's credentials, and $as_member also has the mounts of the process
# $pid. On failure, both are empty.
impersonate() {
  as_user='' as_member='' groups=--init-groups
  # A container reaches its mounts even if its user has no access to their parent directories on the host.
  [ "$sandbox" != container ] || return 0
  # A sandbox exists only while its process runs.
  [ "$sandbox" = none ] || [ "$pid" != 0 ] || return

  [ "$sandbox" = none ] || while read -r field first others; do
    case $sandbox:$field in
      dynamic:Uid:) user=$first ;;
      dynamic:Gid:) group=$first ;;
      *:Groups:)
        groups=--groups=${first:-$group}
        for id in $others; do groups=$groups,$id; done
        [ -n "$first" ] || groups=--clear-groups
        ;;
    esac
  done <"/proc/$pid/status"

  prefix="setpriv --reuid=$user --regid=$group $groups" enter=''
  # Without the secure bit, access(2) ignores the capabilities.
  [ -z "$capabilities" ] || prefix="$prefix --securebits=+no_setuid_fixup --inh-caps=$capabilities --ambient-caps=$capabilities"
  [ "$pid" = 0 ] || [ "/proc/$pid/ns/mnt" -ef /proc/self/ns/mnt ] || enter="nsenter --mount --target=$pid"
  # shellcheck disable=SC2034,SC2086 # The second part uses the prefixes, which are lists of words.
  $enter $prefix true && as_user=$prefix as_member="$enter $prefix"
}
