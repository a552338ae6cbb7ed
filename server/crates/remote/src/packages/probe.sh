#!/bin/sh
# Prints have=name|version|state for installed packages and offer=name|version| for available ones. If both managers
# exist, apt is used unless its database is empty.
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
LC_ALL=C
export PATH LC_ALL
if [ -s /var/lib/dpkg/status ] && command -v apt-get >/dev/null 2>&1; then
  echo manager=apt
  echo can_hold=1
  dpkg-query --show --showformat 'have=${Package}|${Version}|${db:Status-Abbrev}\n' etcd-server etcd-client etcd 2>/dev/null
  apt-cache madison etcd-server etcd-client etcd 2>/dev/null | sed 's/ //g; s/^/offer=/'
elif command -v dnf >/dev/null 2>&1; then
  echo manager=dnf
  state=ii
  if locked=$(dnf --quiet --cacheonly versionlock list 2>/dev/null); then
    echo can_hold=1
    case $locked in *etcd*) state=hi ;; esac
  fi
  rpm --query --queryformat "have=%{NAME}|%{EVR}|$state\n" etcd 2>/dev/null
  dnf --quiet --cacheonly repoquery --showduplicates --queryformat 'offer=%{name}|%{evr}|\n' etcd 2>/dev/null | tac
fi
echo end=1
