#!/bin/sh
# Prints the facts about an etcd binary and its host that an upgrade needs.
etcd=$1

echo "machine: $(uname -m)"
echo "free: $(($(stat -f -c '%a*%S' -- "${etcd%/*}")))"
"$etcd" --version </dev/null
"${etcd%/*}/etcdutl" version </dev/null
case $etcd in /usr/bin/* | /bin/*)
  { dpkg-query --show --showformat '${db:Status-Abbrev}\n' etcd-server etcd | grep -q '^.i' || rpm --quiet --query etcd; } 2>/dev/null &&
    echo packaged ;;
esac
true
