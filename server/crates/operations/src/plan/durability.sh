#!/bin/sh
# Writes recent changes to disk: in each path, up to three levels below it, and in its parent directories.
# Arguments: "files" or "packages", the age in minutes of the oldest change, then the paths. A path need not exist.
# It also restores their SELinux labels. Files are synced one by one, because syncing a file system also
# waits for every other service on it.
set -u
scope=$1 minutes=$2
shift 2

parents() {
  for path; do
    while [ -n "$path" ]; do
      path=${path%/*}
      set -- "$@" "$path/"
    done
  done
  changed 0 "$@"
}

changed() {
  depth=$1
  shift
  find -H "$@" -maxdepth "$depth" -xdev \( -type f -o -type d \) -cmin "-$minutes" -print0 2>/dev/null
}

# A moved file keeps its SELinux label. Backups and staged hard links must keep theirs, and /etc has others' changes.
relabel() {
  for path; do
    case $path in /etc | /var/lib/quorate* | /bin/sh) ;; *) changed 3 "$path" ;; esac
  done | grep -zvF /.quorate- | xargs -0 -r restorecon -i --
}

command -v find >/dev/null || exec sync
if command -v selinuxenabled >/dev/null && selinuxenabled; then relabel "$@"; fi
[ "$scope" = files ] || sync -f /etc /usr /var/lib || exit

# A file can disappear before its sync, and some file systems have no sync for directories. Every other error counts.
errors=$({ changed 3 "$@"; parents "$@"; } | sort -zu | LC_ALL=C xargs -0 -r sync -- 2>&1) && exit
! printf '%s\n' "$errors" | grep -vE ': (No such file or directory|Invalid argument)$' >&2
