# shellcheck shell=bash
# hardening.sh - makes a new host minimal and hardened, like a RHEL server with the CIS profile. Sourced by lab.sh.

# Programs that the lab's own commands and dpkg need, and that the console must not find.
LAB_BIN=/opt/lab/bin

harden() { # harden ROOT
  local root=$1
  mkdir -p "$root$LAB_BIN" "$root/etc/systemd/system/ssh.service.d"
  mv "$root/usr/bin/tar" "$root$LAB_BIN/"
  echo "DPkg::Path \"/usr/sbin:/usr/bin:$LAB_BIN\";" >"$root/etc/apt/apt.conf.d/lab-path"
  ln -sf bash "$root/usr/bin/sh"

  # sshd uses the first value of a setting, so any other file overrides this one.
  printf '%s\n' 'DisableForwarding yes' 'MaxSessions 4' >"$root/etc/ssh/sshd_config.d/zz-hardened.conf"
  printf '%s\n' '[Service]' 'ExecStartPre=/usr/bin/mount -o remount,bind,noexec /tmp' >"$root/etc/systemd/system/ssh.service.d/noexec.conf"

  sed -i '1i umask 077' "$root"/home/*/.bashrc
  echo 'Defaults umask=0077' >"$root/etc/sudoers.d/hardened"
}

allow_forwarding() { # allow_forwarding I
  echo 'DisableForwarding no' >"$HOSTS/$1/root/etc/ssh/sshd_config.d/yy-forwarding.conf"
  inside "$1" systemctl restart ssh
  # Open connections keep their settings.
  inside "$1" pkill -f '^sshd[a-z-]*: (root|ops)' || true
}
