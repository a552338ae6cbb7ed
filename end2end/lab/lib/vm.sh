# shellcheck shell=bash
# vm.sh - a host with its own kernel and clock, on which SELinux enforces Debian's policy. Sourced by lab.sh.
# QEMU emulates the processor, so the lab needs no KVM.

VM_PACKAGES=linux-image-cloud-amd64,tiny-initramfs,udev,selinux-policy-default,policycoreutils,auditd
# The last four parameters only make the emulation faster.
VM_KERNEL_PARAMETERS='root=/dev/nvme0n1 rootwait rw console=ttyS0 security=selinux net.ifnames=0 quiet mitigations=off tsc=reliable norandmaps'

is_vm() { [[ -e $HOSTS/$1/vm.img ]]; }

prepare_vm_base() {
  [[ $(dpkg --print-architecture) = amd64 ]] || die "a VM needs an amd64 machine"
  command -v qemu-system-x86_64 >/dev/null || die "a VM needs QEMU; run end2end/setup/packages.sh vm"
  BASE_PACKAGES+=,$VM_PACKAGES
  use_suite bookworm
  (flock 8; make_base) 8>"$CACHE/base.lock"
}

make_vm_disk() { # make_vm_disk I: turn the files of a new host into a disk with SELinux labels
  local tree=$HOSTS/$1/tree
  cp -a "$HOSTS/$1/root" "$tree"
  sed -i 's/^SELINUX=.*/SELINUX=enforcing/' "$tree/etc/selinux/config"
  tr -d - </proc/sys/kernel/random/uuid >"$tree/etc/machine-id"
  rm -f "$tree/.autorelabel" "$tree/etc/systemd/system/ssh.service.d/noexec.conf"
  # As on RHEL, sshd may forward, and only the policy restricts it.
  echo 'DisableForwarding no' >"$tree/etc/ssh/sshd_config.d/yy-forwarding.conf"
  cat >"$tree/etc/systemd/system/lab-network.service" <<END
[Unit]
Requires=sys-subsystem-net-devices-eth0.device
After=sys-subsystem-net-devices-eth0.device
Before=network.target
[Service]
Type=oneshot
ExecStart=/bin/ip address add $(ip_of "$1")/24 dev eth0
ExecStart=/bin/ip link set eth0 up
END
  ln -s ../lab-network.service "$tree/etc/systemd/system/multi-user.target.wants/"

  unshare --mount --pid --fork --root="$tree" --mount-proc setfiles -F -e /proc /etc/selinux/default/contexts/files/file_contexts /
  mke2fs -q -t ext4 -d "$tree" "$HOSTS/$1/vm.img" 16G >/dev/null
  rm -rf "$tree"
}

boot_vm() {
  local i=$1
  if ! ip link show "v$i" &>/dev/null; then
    ip netns add "lab$i"
    ip tuntap add "v$i" mode tap
    no_address "v$i"
  fi
  ip link set "v$i" master lab0 up

  in_cgroup "h$i" qemu-system-x86_64 -accel tcg -m 2200 -nodefaults -display none -serial stdio \
    -kernel "$HOSTS/$i"/root/boot/vmlinuz-* -append "$VM_KERNEL_PARAMETERS" \
    -drive "file=$HOSTS/$i/vm.img,format=raw,if=none,id=disk" -device nvme,serial=lab,drive=disk \
    -netdev "tap,id=net,ifname=v$i,script=no,downscript=no" -device "virtio-net-pci,netdev=net,mac=02:00:00:00:00:1$i,romfile=" \
    >>"$HOSTS/$i/console.log" 2>&1
}

# The VM boots with the whole seconds of its hardware clock. A login and the start of `date` are slow, so the time is
# sent to a shell that is already waiting, and applied as an offset.
set_vm_clock() {
  # shellcheck disable=SC2016
  coproc do_ssh "$1" 'echo; read -r now; date --set "$(printf %+f "$((now - ${EPOCHREALTIME/./}))e-6") seconds" >/dev/null'
  local login=$!

  read -r <&"${COPROC[0]}"
  echo "${EPOCHREALTIME/[.,]/}" >&"${COPROC[1]}"
  wait "$login"
}
