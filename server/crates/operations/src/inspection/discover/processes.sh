#!/bin/sh
# Prints NUL-terminated key=value records for each etcd process that listens on a TCP port, which excludes `etcd
# --version`. Only etcd's own environment variables leave the host.
# shellcheck disable=SC2010,SC2015 # The names in /proc are plain. Either failure skips a process.
say() { printf '%s=%s\000' "$1" "$2"; }
for p in /proc/[0-9]*; do
  { read -r name <"$p/comm"; } 2>/dev/null && [ "$name" = etcd ] || continue
  listeners=$(cat "$p/net/tcp" "$p/net/tcp6" 2>/dev/null | awk '$4 == "0A" { print "socket:[" $10 "]" }')
  [ -n "$listeners" ] && ls -l "$p/fd/" | grep -qF "$listeners" || continue
  parent=$(sed -n 's/^PPid:[[:space:]]*//p' "$p/status")
  say pid "${p#/proc/}"
  say parent "$parent"
  say parent_program "$(readlink "/proc/$parent/exe")"
  say directory "$(readlink "$p/cwd")"
  say own_network "$([ "$(readlink "$p/ns/net")" = "$(readlink /proc/self/ns/net)" ] || echo yes)"
  say cgroup "$(cat "$p/cgroup")"
  sed -z '1d; s/^/argument=/' "$p/cmdline"
  sed -zn '/^ETCD_/p' "$p/environ"
done
