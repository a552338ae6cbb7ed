#!/bin/sh
# Runs after the .deb or the .rpm is installed or upgraded. It never replaces a master key.
set -eu
# dpkg passes "configure", and rpm the number of installed versions.
case $1 in configure | [0-9]*) ;; *) exit 0 ;; esac

config=/etc/quorate/quorate.toml
key=/etc/quorate/master.key
data=/var/lib/quorate
# Removal deletes this file. dpkg's arguments do not distinguish an upgrade from an installation after a removal.
installed=/etc/quorate/.installed

getent group quorate >/dev/null || groupadd --system quorate
getent passwd quorate >/dev/null ||
  useradd --system --gid quorate --home-dir $data --no-create-home --shell /usr/sbin/nologin quorate

# A new key cannot decrypt an existing database.
if [ ! -e $key ] && [ ! -L $key ] && [ ! -e $data/quorate.db ]; then
  new=$(mktemp $key.XXXXXX)
  od -An -v -N32 -tx1 /dev/urandom | tr -d ' \n' >"$new"
  echo >>"$new"
  sync "$new"
  mv "$new" $key
  echo "Created the master key $key. Copy it to another machine: console backups cannot be restored without it."
fi

# systemd before version 247 ignores LoadCredential=, so the service reads the key itself.
systemd=$(systemctl --version | sed -n '1s/^systemd \([0-9]*\).*/\1/p')
if [ -e $key ] && [ "${systemd:-247}" -lt 247 ]; then chown quorate $key; fi

# The console does not start on a wildcard address without a public URL.
if grep -qsx 'listen = "0.0.0.0:8443"' $config && ! grep -q '^[[:space:]]*public_url' $config; then
  address=$(hostname -I 2>/dev/null | tr ' ' '\n' | grep -m1 '^[0-9.]\{7,\}$' || echo localhost)
  printf '\npublic_url = "https://%s:8443"\n' "$address" >>$config
fi

if [ -f /etc/systemd/system/quorate.service ]; then
  echo "Warning: /etc/systemd/system/quorate.service overrides the package's unit. Delete it to run the packaged binary." >&2
fi

action=try-restart
if [ ! -e $installed ]; then
  action=restart
  systemctl --quiet enable quorate.service || true
  touch $installed
fi

# systemd is not running while an image is built.
if [ ! -d /run/systemd/system ]; then action=; else systemctl daemon-reload; fi

if [ ! -e $key ]; then
  echo "Quorate was not started: $key is missing. Put the master key of $data/quorate.db there, then run: systemctl restart quorate" >&2
  exit 0
fi

if [ -n "$action" ] && ! systemctl "$action" quorate.service; then
  echo "Quorate failed to start. For the cause, run: journalctl -u quorate" >&2
elif [ "$action" != try-restart ]; then
  cat <<END
To create the first admin, open the setup link that this command prints once the service has started:

    sudo cat $data/setup-code

If users reach this machine by another name or address, set public_url in $config and restart quorate.
The service log (journalctl -u quorate) shows the certificate's fingerprint and any startup error.
END
fi
