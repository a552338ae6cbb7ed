#!/bin/sh
# Prints the etcd and etcdutl versions and the state of the data directory. Before 3.6, etcdctl restores snapshots too,
# and some packages have no etcdutl.
data=$1 token=$2 etcd=$3

say() { printf '%s\t%s\n' "$1" "$2"; }
version=$("$etcd" --version 2>/dev/null | sed -n 's/^etcd Version: //p')
say etcd "$version"
for tool in "${etcd%/*}/etcdutl" "$(command -v etcdutl)" "${etcd%/*}/etcdctl" "$(command -v etcdctl)"; do
  case $tool:$version in *utl:* | *ctl:3.[45].*) ;; *) continue ;; esac
  found=$(ETCDCTL_API=3 "$tool" version 2>/dev/null | sed -n 's/^etcd[uc]tl version: //p')
  [ -n "$found" ] || continue
  say etcdutl "$tool"
  say etcdutl_version "$found"
  [ "$found" != "$version" ] || break
done
say machine "$(uname -m)"
say free "$(df --output=avail --block-size=1 -- "$data" 2>/dev/null | tail -n 1 | tr -d ' ')"
# The user of an image need not exist on the host.
owner=$(stat -L -c '%U:%G %u:%g' -- "$data/member" "$data" 2>/dev/null | head -n 1)
case $owner in *UNKNOWN*) say owner "${owner##* }" ;; *) say owner "${owner% *}" ;; esac
[ ! -e "$data/aside-$token" ] || say used yes
[ ! -e "$data/aside-$token/member" ] || say kept yes
