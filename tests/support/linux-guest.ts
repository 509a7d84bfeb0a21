import { execFile, execFileSync } from 'node:child_process';
import { copyFileSync, globSync, mkdirSync, readdirSync, realpathSync, truncateSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

/** A Linux virtual machine under qemu. It needs neither root nor KVM, has no network, and sees this machine's folders read-only. */

/** What Debian's kernel needs to mount a shared folder, in the order of their dependencies. */
const MODULES =
  'virtio_ring virtio virtio_pci_modern_dev virtio_pci_legacy_dev virtio_pci virtio_blk netfs fscache 9pnet 9pnet_virtio 9p'.split(' ');
const TIMEOUT_MS = 560_000;

const SHARED = {
  usr: '/usr',
  src: path.resolve(import.meta.dirname, '../..'),
  node: path.resolve(realpathSync(process.execPath), '../..'),
};

/** Bubblewrap cannot pivot out of an initramfs, so the first script switches to a tmpfs. */
const INIT = `#!/busybox sh
for name in ${MODULES.join(' ')}; do [ -e /$name.ko ] && /busybox insmod /$name.ko; done
/busybox mkdir /new && /busybox mount -t tmpfs -o mode=755 root /new && /busybox cp /busybox /boot /script /new
exec /busybox switch_root /new /boot
`;

const BOOT = `#!/busybox sh
/busybox mkdir -p /usr /src /node /proc /sys /dev /etc /tmp && /busybox chmod 1777 /tmp
for name in bin sbin lib lib64; do /busybox ln -s usr/$name /$name; done
for name in ${Object.keys(SHARED).join(' ')}; do /busybox mount -t 9p -o ro,trans=virtio,cache=loose,msize=512000 $name /$name; done
/busybox mount -t proc proc /proc; /busybox mount -t sysfs sys /sys; /busybox mount -t devtmpfs dev /dev
/busybox mount -t cgroup2 cgroup /sys/fs/cgroup; /busybox ip link set lo up
PATH=/node/bin:/usr/bin:/usr/sbin /bin/sh /script
/busybox poweroff -f
`;

/**
 * Boots, runs the shell script as root with this repository at /src and Node on the PATH, and returns the console's text. /dev/vda is
 * an empty disk of 1 GiB.
 *
 * @param packages a folder into which Debian's linux-image and busybox-static are unpacked
 * @param folder an empty folder
 */
export async function runInGuest(packages: string, folder: string, script: string): Promise<string> {
  const files = path.join(folder, 'files');
  const busybox = path.join(packages, 'bin/busybox');
  mkdirSync(files);
  copyFileSync(busybox, path.join(files, 'busybox'));
  for (const file of globSync(`${packages}/lib/modules/*/kernel/**/{${MODULES.join()}}.ko`)) {
    copyFileSync(file, path.join(files, path.basename(file)));
  }
  for (const [name, text] of Object.entries({ init: INIT, boot: BOOT, script }))
    writeFileSync(path.join(files, name), text, { mode: 0o755 });
  const initrd = path.join(folder, 'initrd');
  execFileSync(busybox, ['cpio', '-o', '-H', 'newc', '-R', '0:0', '-F', initrd], {
    cwd: files,
    input: readdirSync(files).join('\n'),
    stdio: 'pipe',
  });

  const disk = path.join(folder, 'disk');
  writeFileSync(disk, '');
  truncateSync(disk, 1024 ** 3);

  const args = [
    ['-drive', `file=${disk},format=raw,if=virtio,cache=unsafe`],
    '-accel tcg -m 1536 -nodefaults -display none -serial stdio -no-reboot -nic none'.split(' '),
    ['-kernel', globSync(`${packages}/boot/vmlinuz-*`)[0] ?? '', '-initrd', initrd],
    ['-append', 'console=ttyS0 quiet loglevel=1 panic=-1 mitigations=off cryptomgr.notests'],
    ...Object.entries(SHARED).map(([tag, from]) => [
      '-virtfs',
      `local,path=${from},mount_tag=${tag},security_model=none,readonly=on,multidevs=remap`,
    ]),
  ].flat();
  // After a timeout the text so far shows where the guest was.
  const { stdout, stderr } = await promisify(execFile)('qemu-system-x86_64', args, { timeout: TIMEOUT_MS }).catch(
    (error: { stdout: string; stderr: string }) => error,
  );
  return `${stdout}${stderr}`.replaceAll('\r', '');
}
