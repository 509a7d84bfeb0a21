#!/bin/sh
# Builds a guest for tests/support/debian-guest.ts: FOLDER/{root.img,vmlinuz,initrd.img}. Needs root.
# usage: scripts/build-debian-guest.sh FOLDER [SUITE [amd64|arm64]]
set -eu

folder=$1
suite=${2:-bookworm}
architecture=${3:-amd64}
# The guest reaches no mirror, so it also has the dependencies of the agent's package.
packages=systemd,systemd-sysv,udev,dbus,dbus-user-session,libpam-systemd,polkitd,apparmor,kmod,initramfs-tools,procps,login
packages=$packages,openssh-server,python3,python3-apt,xz-utils,curl,ca-certificates,adduser,bubblewrap,libatomic1,libgomp1
# From AppArmor 4 on, this has the profile with which Ubuntu confines bubblewrap.
[ "$suite" = bookworm ] || packages=$packages,apparmor-profiles

# The packages' scripts run under qemu-user-static, which systemd registers with the kernel. Without that, this script runs again in a user
# namespace that has its own registrations (Linux 6.7), and so leaves those of the machine unchanged.
if [ "$architecture" = arm64 ] && [ ! -e /proc/sys/fs/binfmt_misc/qemu-aarch64 ]; then
  holder=$(unshare --user sh -c 'tail --pid "$0" --follow /dev/null >/dev/null & echo $!' $$)
  echo '0 0 65536' | tee "/proc/$holder/uid_map" >"/proc/$holder/gid_map"
  exec nsenter --user --target "$holder" unshare --pid --kill-child --mount-proc sh -ec '
    mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
    cat /usr/lib/binfmt.d/qemu-aarch64.conf >/proc/sys/fs/binfmt_misc/register
    "$@"' sh "$0" "$@"
fi

root=$(mktemp -d)
trap 'rm -rf --one-file-system "$root"' EXIT
chmod 755 "$root"
mkdir -p "$root/etc/dpkg/dpkg.cfg.d" "$root/etc/initramfs-tools/conf.d"
echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/guest"
printf 'path-exclude=*/kernel/%s/*\n' sound drivers/gpu drivers/media drivers/net/ethernet drivers/net/wireless >>"$root/etc/dpkg/dpkg.cfg.d/guest"
echo MODULES=list >"$root/etc/initramfs-tools/conf.d/guest"
printf '%s\n' virtio_pci virtio_blk ext4 >"$root/etc/initramfs-tools/modules"
# In a mount namespace of its own, so that an interrupted run leaves nothing mounted.
unshare --mount mmdebstrap --mode=root --variant=minbase --skip=check/empty,check/qemu,cleanup/reproducible \
  --architectures="$architecture" --include="$packages,linux-image-$architecture" "$suite" "$root"

echo guest >"$root/etc/hostname"
echo '127.0.0.1 localhost guest' >"$root/etc/hosts"
: >"$root/etc/resolv.conf"
echo '/dev/vda / ext4 defaults 0 0' >"$root/etc/fstab"
printf '[Match]\nType=ether\n\n[Network]\nAddress=10.0.2.15/24\nLinkLocalAddressing=no\n' >"$root/etc/systemd/network/guest.network"
chroot "$root" systemctl enable systemd-networkd
chroot "$root" useradd --create-home --shell /bin/bash ann
# Each test passes its own public key in the machine's firmware.
echo qemu_fw_cfg >"$root/etc/modules-load.d/guest.conf"
printf 'AuthorizedKeysCommand /bin/cat /sys/firmware/qemu_fw_cfg/by_name/opt/key/raw\nAuthorizedKeysCommandUser root\n' \
  >"$root/etc/ssh/sshd_config.d/guest.conf"

mkdir -p "$folder"
cp "$root"/boot/vmlinuz-* "$folder/vmlinuz"
cp "$root"/boot/initrd.img-* "$folder/initrd.img"
mkfs.ext4 -q -F -d "$root" "$folder/root.draft" 6G
chmod a+r "$folder"/*
mv "$folder/root.draft" "$folder/root.img"
