#!/bin/sh
# Runs on a lab host and applies restrictions that are common in companies. The lab's own SSH key stops working.
set -eu

# The banner has no final newline on stdout, which is the harder case.
for login in ops opspw; do
  sed -i '1i printf "Authorized use only\\nAlready patched"; echo "Sessions are recorded" >\&2; umask 077' "/home/$login/.bashrc"
done
printf 'Defaults %s\n' requiretty umask=0077 'secure_path="/sbin:/bin:/usr/sbin:/usr/bin"' >/etc/sudoers.d/company
for directory in /tmp /var/tmp; do
  mount --bind "$directory" "$directory"
  mount -o remount,bind,noexec "$directory"
done
printf '%s\n' 'PubkeyAcceptedAlgorithms -ssh-ed25519' 'MaxAuthTries 4' >/etc/ssh/sshd_config.d/company.conf
systemctl restart ssh
