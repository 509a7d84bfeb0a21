import { execFile, execFileSync, spawn, spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { freePort } from '#agent/inference/llama-server/free-port.ts';

import { waitUntil } from './wait-until.ts';

/**
 * A Debian machine with systemd and logind under qemu, from an image of scripts/build-debian-guest.sh. It has one core, root's SSH on a
 * loopback port, and a user `ann`. It reaches nothing but one loopback port of this machine.
 */
export interface Guest {
  /** The configuration file with which `ssh` reaches the host `guest`. */
  readonly sshConfig: string;
  /** Runs a shell script as root, or in a remote session of another user. */
  run(script: string, user?: string): Promise<{ code: number; stdout: string; stderr: string }>;
  /** Like `run`, but returns the trimmed stdout. @throws with the output if the script fails */
  must(script: string, user?: string): Promise<string>;
  reboot(): Promise<void>;
  /** Shuts it down in order, so that its disk can be cloned. */
  powerOff(): Promise<void>;
  end(): Promise<void>;
}

export interface GuestOptions {
  /** The folder that scripts/build-debian-guest.sh has filled. */
  readonly image: string;
  /** That of the image. Default: amd64. */
  readonly architecture?: 'amd64' | 'arm64';
  /** Default: 2048, which is too little for a command without `--memory`. */
  readonly memoryMiB?: number;
  /** Holds the machine's disk. */
  readonly folder: string;
  /** The folder of a guest that is off, whose disk this one starts with. It has other hardware. Default: the image. */
  readonly cloneOf?: string;
  /** This machine's port that the guest reaches at `HOST_ADDRESS`. */
  readonly hostPort: number;
  /** Folders of this machine by their 9p tags; read-only. */
  readonly shared?: Readonly<Record<string, string>>;
}

export const HOST_ADDRESS = '10.0.2.100';
const BOOT_MS = 600_000;
/** qemu translates code again at each new address, and clears memory and reads the other clocks slowly. */
const FOR_EMULATION = 'norandmaps nokaslr init_on_alloc=0 transparent_hugepage=never tsc=reliable mitigations=off cryptomgr.notests';

const diskIn = (folder: string): string => path.join(folder, 'disk.qcow2');

/** qemu takes the first that it can open. Some virtual machines offer /dev/kvm without the CPU's support, and a guest then hangs. */
function accelerators(): string[] {
  const hasSupport = /\b(?:vmx|svm)\b/.test(readFileSync('/proc/cpuinfo', 'utf8'));
  return [...(hasSupport ? ['-accel', 'kvm'] : []), '-accel', 'tcg', '-cpu', 'Nehalem'];
}

function machineFor(architecture: GuestOptions['architecture']): { program: string; args: string[]; terminal: string } {
  if (architecture === 'amd64') return { program: 'qemu-system-x86_64', args: accelerators(), terminal: 'ttyS0' };
  // This CPU has no pointer authentication, which is slow to emulate.
  return { program: 'qemu-system-aarch64', args: ['-machine', 'virt', '-cpu', 'neoverse-n1'], terminal: 'ttyAMA0' };
}

/** Boots the disk in the folder, which is created if it is missing. */
export async function startGuest({
  image,
  architecture = 'amd64',
  memoryMiB = 2048,
  folder,
  cloneOf,
  hostPort,
  shared = {},
}: GuestOptions): Promise<Guest> {
  const at = (name: string): string => path.join(folder, name);
  if (!existsSync(diskIn(folder))) {
    const base = cloneOf === undefined ? ['-F', 'raw', '-b', path.join(image, 'root.img')] : ['-F', 'qcow2', '-b', diskIn(cloneOf)];
    execFileSync('qemu-img', ['create', '-q', '-f', 'qcow2', ...base, diskIn(folder)]);
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', at('key')]);
  }
  const sshPort = await freePort();
  const sshConfig = at('ssh-config');
  const settings = [
    `HostName 127.0.0.1\nPort ${sshPort}\nIdentityFile ${at('key')}\nIdentitiesOnly yes\nBatchMode yes\nConnectTimeout 60`,
    `StrictHostKeyChecking accept-new\nUserKnownHostsFile ${at('hosts')}\nLogLevel ERROR\nUser root`,
    // A login takes seconds under emulation, so root stays logged in.
    `Match user root\nControlMaster auto\nControlPath ${at('control')}\nControlPersist 10m\n`,
  ];
  writeFileSync(sshConfig, settings.join('\n'));

  const forwards = `hostfwd=tcp:127.0.0.1:${sshPort}-:22,guestfwd=tcp:${HOST_ADDRESS}:${hostPort}-cmd:nc -N 127.0.0.1 ${hostPort}`;
  const machine = machineFor(architecture);
  const args = [
    machine.args,
    `-smp 1 -m ${memoryMiB} -nodefaults -display none -serial stdio -device virtio-rng-pci`.split(' '),
    ['-uuid', randomUUID(), '-fw_cfg', `name=opt/key,file=${at('key.pub')}`],
    ['-kernel', path.join(image, 'vmlinuz'), '-initrd', path.join(image, 'initrd.img')],
    ['-append', `root=/dev/vda rw console=${machine.terminal} quiet ${FOR_EMULATION}`],
    ['-drive', `file=${diskIn(folder)},if=virtio,cache=unsafe`],
    ['-nic', `user,model=virtio-net-pci,restrict=on,ipv6=off,${forwards}`],
    ...Object.entries(shared).map(([tag, from]) => [
      '-virtfs',
      `local,path=${from},mount_tag=${tag},security_model=none,readonly=on,multidevs=remap`,
    ]),
  ].flat();
  const qemu = spawn(machine.program, args, { stdio: ['ignore', 'pipe', 'pipe'] });
  const exited = once(qemu, 'exit');
  let serial = '';
  for (const stream of [qemu.stdout, qemu.stderr]) stream.on('data', (chunk: Buffer) => void (serial += chunk.toString()));

  const run: Guest['run'] = (script, user = 'root') =>
    new Promise((resolve) => {
      const ssh = execFile('ssh', ['-n', '-F', sshConfig, '-l', user, 'guest', script], (_error, stdout, stderr) =>
        resolve({ code: ssh.exitCode ?? -1, stdout, stderr }),
      );
    });
  const must: Guest['must'] = async (script, user) => {
    const { code, stdout, stderr } = await run(`set -e\n${script}`, user);
    if (code !== 0) throw new Error(`the guest's script ended with ${code}:\n${script}\n${stdout}${stderr}`);
    return stdout.trim();
  };
  let boots = 0;
  async function untilBooted(): Promise<void> {
    boots += 1;
    await waitUntil(
      'the guest has booted',
      async () => {
        if (qemu.exitCode !== null) throw new Error(`qemu has ended:\n${serial}`);
        return serial.split('guest login:').length > boots && (await run('true')).code === 0;
      },
      BOOT_MS,
    );
  }
  async function shutDown(how: 'reboot' | 'poweroff'): Promise<void> {
    await run(`systemctl --no-block ${how}`);
    spawnSync('ssh', ['-F', sshConfig, '-O', 'exit', 'guest']);
  }
  async function end(): Promise<void> {
    qemu.kill('SIGKILL');
    await exited;
  }

  await untilBooted().catch(async (cause: unknown) => {
    await end();
    throw new Error(`the guest did not boot:\n${serial}`, { cause });
  });
  return {
    sshConfig,
    run,
    must,
    end,
    reboot: () => shutDown('reboot').then(untilBooted),
    powerOff: async () => void (await Promise.all([shutDown('poweroff'), exited])),
  };
}
