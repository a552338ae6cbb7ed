#!/bin/sh
# Runs on a lab host that has dnf, dnf-plugins-core, rpm and createrepo-c. Makes dnf its package manager, with a local
# repository that offers etcd 3.5.16 in Fedora's layout and a newer release. $1 is the URL of the etcd mirror.
set -eu

# Debian's rpm keeps its database in the caller's home directory.
mkdir -p /etc/rpm /etc/dnf/vars /etc/yum.repos.d /srv/repo /srv/build
echo '%_dbpath /var/lib/rpm' >/etc/rpm/macros
echo 41 >/etc/dnf/vars/releasever
# Debian enables every plugin, including one that needs a repository of its own.
printf '%s\n' '[main]' enabled=false >/etc/dnf/plugins/local.conf
cd /srv/build
curl -fsS "$1/v3.5.16/etcd-v3.5.16-linux-$(dpkg --print-architecture).tar.gz" | tar -xz --no-same-owner --strip-components=1

cat >etcd.spec <<'END'
%global _binary_payload w0.ufdio
%global _build_id_links none
%global __os_install_post %{nil}
Name: etcd
Version: %{etcd_version}
Release: 1.lab
Summary: etcd for the lab
License: Apache-2.0
AutoReqProv: no
%description
etcd for the lab.
%install
install -D -t %{buildroot}/usr/bin /srv/build/etcd /srv/build/etcdctl /srv/build/etcdutl
mkdir -p %{buildroot}/etc/etcd %{buildroot}/var/lib/etcd %{buildroot}/usr/lib/systemd/system
echo 'ETCD_DATA_DIR="/var/lib/etcd/default.etcd"' >%{buildroot}/etc/etcd/etcd.conf
printf '%s\n' '[Service]' Type=notify User=etcd EnvironmentFile=-/etc/etcd/etcd.conf ExecStart=/usr/bin/etcd \
  '[Install]' WantedBy=multi-user.target >%{buildroot}/usr/lib/systemd/system/etcd.service
%pretrans -p <lua>
os.execute("getent passwd etcd >/dev/null || /usr/sbin/useradd --system --user-group --home-dir /var/lib/etcd etcd")
%files
/usr/bin/etcd*
/usr/lib/systemd/system/etcd.service
%dir /etc/etcd
%config(noreplace) /etc/etcd/etcd.conf
%dir %attr(-, etcd, etcd) /var/lib/etcd
END
for version in 3.5.16 3.5.99; do
  rpmbuild --quiet -bb --define "etcd_version $version" --define '_topdir /srv/build/top' --define '_rpmdir /srv/repo' etcd.spec
done
createrepo_c --quiet /srv/repo
printf '%s\n' '[lab]' name=lab baseurl=file:///srv/repo gpgcheck=0 >/etc/yum.repos.d/lab.repo
rm -rf /srv/build
cd /
# The console uses apt wherever dpkg has packages.
: >/var/lib/dpkg/status
dnf --quiet makecache
