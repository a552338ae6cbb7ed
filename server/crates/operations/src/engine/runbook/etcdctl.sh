# shellcheck shell=bash
# The first arguments of ctl and leaderless are the login, the SSH port and a command prefix. ctl then takes etcdctl's
# arguments, and leaderless a member's address, port and URL.
# Runs etcdctl on a host with the ETCDCTL_* credentials from this environment.
access() {
  local v
  for v in ETCDCTL_CACERT ETCDCTL_CERT ETCDCTL_KEY ETCDCTL_USER ETCDCTL_PASSWORD; do
    [ -z "${!v:-}" ] || printf '%s=%s\n' "$v" "${!v}"
  done
}
ctl() { access | on "$1" "$2" "$3 sh -c 'while IFS= read -r v; do export \"\$v\"; done; PATH=\$PATH:/usr/local/bin; exec etcdctl \"\$@\"' etcdctl $4"; }
# Succeeds if a member reports no leader or does not respond (as when it starts without its peers).
# If the port responds but etcdctl fails, the member may be healthy, so the script exits.
leaderless() {
  local said
  said=$(on "$1" "$2" "getent ahosts $4 >/dev/null && timeout 5 bash -c : && ! timeout 5 bash -c '
    exec 3<>/dev/tcp/\$0/\$1 || exit 1
    printf \"GET / HTTP/1.0\r\n\r\n\" >&3; head -c 1 <&3; :' $4 $5 >/dev/null 2>&1 && echo silent" </dev/null) || true
  [ "$said" != silent ] || return 0
  # No login, because etcd cannot authenticate users without quorum.
  said=$(ETCDCTL_USER='' ETCDCTL_PASSWORD='' ctl "$1" "$2" "$3" "--endpoints=$6 --command-timeout=5s endpoint status --write-out=fields") || {
    echo "etcdctl on $1 gets no response from $6, which may still be healthy. If it requires client certificates, set ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY to files on that host and run this script again." >&2
    exit 1
  }
  grep -qx '"Leader" : 0' <<<"$said"
}
