import { chmodSync, existsSync, mkdirSync, readdirSync, realpathSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';
import { readKernelFile } from '#runtime/os/processes.ts';

/**
 * The files of /proc and /sys from which programs learn the size of their machine, generated from what the job has reserved. They describe
 * a machine whose other CPUs are offline and whose only network interface is the loopback. The formats are those of proc(5) and of the
 * kernel's Documentation/ABI.
 */

export interface Reservation {
  /** Left out: all of the machine's. */
  readonly cores?: number | undefined;
  readonly memoryBytes: number;
}

/** What the generated files take from the real machine. */
export interface HostFacts {
  /** The text of /proc/cpuinfo. */
  readonly cpuinfo: string;
  /** The text of /sys/devices/system/cpu/possible. */
  readonly possibleCpus: string;
  /** In seconds since 1970. `ps` needs it for the start times of processes. */
  readonly bootTime: number;
}

const CPU = 'sys/devices/system/cpu';
const NODE = 'sys/devices/system/node';
const CGROUP = 'sys/fs/cgroup';
const NET = 'sys/class/net';
const PERIOD_MICROSECONDS = 100_000;
const LOOPBACK = { address: '00:00:00:00:00:00', addr_len: 6, flags: '0x9', ifindex: 1, mtu: 65_536, operstate: 'unknown', type: 772 };

type Files = Record<string, string | number>;

/** Read once: the kernel may ask every CPU for its frequency to print /proc/cpuinfo. */
let hostFacts: HostFacts | undefined;

function readHostFacts(): HostFacts {
  return {
    cpuinfo: readKernelFile('/proc/cpuinfo'),
    possibleCpus: readKernelFile(`/${CPU}/possible`),
    bootTime: Number(/^btime (\d+)/m.exec(readKernelFile('/proc/stat'))?.[1] ?? 0),
  };
}

function below(folder: string, files: Files): Files {
  return Object.fromEntries(Object.entries(files).map(([name, text]) => [`${folder}/${name}`, text]));
}

function cpuList(count: number): string {
  return count === 1 ? '0' : `0-${count - 1}`;
}

/** Hexadecimal, with a comma between words of 32 bits. */
function cpuMask(bits: bigint): string {
  return bits.toString(16).replaceAll(/\B(?=(.{8})+$)/g, ',');
}

/** The generated files by their paths below `/`, without their last line break. A path that ends in `/` is an empty folder. */
export function machineFiles({ cores = Infinity, memoryBytes }: Reservation, host: HostFacts): Files {
  // Other paragraphs describe the board, and may have its serial number.
  const processors = host.cpuinfo.split('\n\n').filter((paragraph) => /^processor\s*:/.test(paragraph));
  const count = Math.max(1, Math.min(Math.ceil(cores), processors.length));
  const highest = Math.max(count - 1, ...processors.map((paragraph) => Number(/\d+/.exec(paragraph)?.[0] ?? 0)));
  const online = Array.from({ length: count }, (_, cpu) => cpu);
  const all = { list: cpuList(count), mask: cpuMask((1n << BigInt(count)) - 1n) };
  const memory = { MemTotal: memoryBytes, MemFree: memoryBytes, MemAvailable: memoryBytes };
  const unused = ['Buffers', 'Cached', 'SwapCached', 'Active', 'Inactive', 'SwapTotal', 'SwapFree', 'Shmem', 'Slab', 'SReclaimable'];
  const meminfo = [...Object.entries(memory), ...unused.map((name) => [name, 0] as const), ['Hugepagesize', 2 ** 21] as const].map(
    ([name, bytes]) => `${`${name}:`.padEnd(15)} ${String(Math.floor(bytes / 1024)).padStart(8)} kB`,
  );
  const quota = count * PERIOD_MICROSECONDS;

  function topologyOf(cpu: number): Files {
    const own = cpuMask(1n << BigInt(cpu));
    return below(`${CPU}/cpu${cpu}/topology`, {
      core_id: cpu,
      physical_package_id: 0,
      thread_siblings: own,
      thread_siblings_list: cpu,
      core_siblings: all.mask,
      core_siblings_list: all.list,
    });
  }

  function cpuinfoOf(cpu: number): string {
    const values: Files = { processor: cpu, 'physical id': 0, 'core id': cpu, siblings: count, 'cpu cores': count };
    return (processors[cpu] ?? 'processor\t: 0').replaceAll(/^([a-z ]+)(\t+: )\d+$/gm, (line, name: string, colon: string) =>
      name in values ? `${name}${colon}${values[name]}` : line,
    );
  }

  return {
    'proc/cpuinfo': `${online.map(cpuinfoOf).join('\n\n')}\n`,
    'proc/meminfo': meminfo.join('\n'),
    'proc/stat': [
      ...['cpu ', ...online.map((cpu) => `cpu${cpu}`)].map((name) => `${name}${' 0'.repeat(10)}`),
      `intr 0\nctxt 0\nbtime ${host.bootTime}\nprocesses 0\nprocs_running 1\nprocs_blocked 0\nsoftirq${' 0'.repeat(11)}`,
    ].join('\n'),
    // A thread may run on any real CPU, and allocators index arrays by its number. They size them by `possible` or by these folders.
    ...Object.fromEntries(Array.from({ length: highest + 1 }, (_, cpu) => [`${CPU}/cpu${cpu}/`, ''])),
    ...below(CPU, { online: all.list, present: all.list, possible: host.possibleCpus.trim() || cpuList(highest + 1), kernel_max: 8191 }),
    ...Object.fromEntries(online.flatMap((cpu) => Object.entries(topologyOf(cpu)))),
    ...below(NODE, { online: 0, possible: 0 }),
    ...below(`${NODE}/node0`, {
      cpulist: all.list,
      cpumap: all.mask,
      distance: 10,
      meminfo: meminfo
        .slice(0, 2)
        .map((line) => `Node 0 ${line}`)
        .join('\n'),
    }),
    // Programs choose the version of cgroups by /proc/self/cgroup, which is the kernel's, so both are there.
    ...below(CGROUP, {
      'cgroup.controllers': 'cpu memory',
      'cpu.max': `${quota} ${PERIOD_MICROSECONDS}`,
      'cpu.weight': 100,
      'memory.max': memoryBytes,
      'memory.high': 'max',
      'cpu/cpu.cfs_quota_us': quota,
      'cpu/cpu.cfs_period_us': PERIOD_MICROSECONDS,
      'memory/memory.limit_in_bytes': memoryBytes,
      'memory/memory.soft_limit_in_bytes': memoryBytes,
    }),
    ...below(`${NET}/lo`, LOOPBACK),
  };
}

/**
 * Writes the files into the new folder `root`, and returns the arguments with which bubblewrap mounts them. They go after the mount of
 * /proc, and with `hasHostSys` after that of the machine's /sys, which GPU drivers need.
 */
export function writeMachineView(root: string, reservation: Reservation, hasHostSys: boolean): string[] {
  const files = machineFiles(reservation, (hostFacts ??= readHostFacts()));
  const folders = new Set([path.dirname(root)]);

  // The explicit modes undo a strict umask: the job may run as another user.
  function makeFolder(folder: string): void {
    if (folders.has(folder)) return;
    makeFolder(path.dirname(folder));
    mkdirSync(folder);
    chmodSync(folder, 0o755);
    folders.add(folder);
  }

  for (const [name, text] of Object.entries(files)) {
    const target = path.resolve(root, name);
    makeFolder(name.endsWith('/') ? target : path.dirname(target));
    if (name.endsWith('/')) continue;
    writeFileSync(target, `${text}\n`);
    chmodSync(target, 0o444);
  }
  const sys = hasHostSys ? [CPU, CGROUP, NET].filter((name) => existsSync(`/${name}`)) : ['sys'];
  const mounted = [...Object.keys(files).filter((name) => name.startsWith('proc/')), ...sys];
  const hidden = hasHostSys ? interfaceFolders() : [];
  return [
    ...mounted.flatMap((name) => ['--ro-bind', path.join(root, name), `/${name}`]),
    ...hidden.flatMap((folder) => ['--ro-bind', path.join(root, NET), folder]),
  ];
}

/** The folders below /sys/devices that describe the machine's network interfaces, with their MAC addresses. */
function interfaceFolders(): string[] {
  const links = existsSync(`/${NET}`) ? readdirSync(`/${NET}`, { withFileTypes: true }).filter((entry) => entry.isSymbolicLink()) : [];
  const folders = links.flatMap(({ name }) => {
    // The interface may have been removed meanwhile.
    return ifPossible(() => path.dirname(realpathSync(`/${NET}/${name}`))) ?? [];
  });
  return [...new Set(folders)];
}
