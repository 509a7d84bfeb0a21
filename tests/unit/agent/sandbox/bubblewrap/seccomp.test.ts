import { describe, expect, it } from 'vitest';

import { singleProcessFilter, treeRules } from '#agent/sandbox/bubblewrap/seccomp.ts';
import { assemble, type FilteredArch } from '#agent/sandbox/calls/filter-program.ts';

const processTreeFilter = (arch: FilteredArch, facts: object): Buffer =>
  assemble(arch, treeRules({ hasCgroup: false, hasGpus: false, allowsTimers: false, ...facts }));

const ALLOWED = 0x7fff0000;
const KILLED = 0x80000000;
const [EPERM, ENOMEM, ENOSYS, EOPNOTSUPP, EAFNOSUPPORT] = [1, 12, 38, 95, 97].map((errno) => 0x00050000 | errno);

/** Interprets a BPF program as the kernel does: https://www.kernel.org/doc/html/latest/networking/filter.html. */
function answer(
  filter: Buffer,
  call: { number: number; architecture: number; first?: number; second?: number; third?: number; fourth?: number },
): number {
  const memory = Buffer.alloc(64);
  memory.writeUInt32LE(call.number, 0);
  memory.writeUInt32LE(call.architecture, 4);
  memory.writeUInt32LE(call.first ?? 0, 16);
  memory.writeUInt32LE(call.second ?? 0, 24);
  memory.writeUInt32LE(call.third ?? 0, 32);
  memory.writeUInt32LE(call.fourth ?? 0, 40);
  let word = 0;
  for (let at = 0; at < filter.length; at += 8) {
    const [operation, constant] = [filter.readUInt16LE(at), filter.readUInt32LE(at + 4)];
    if (operation === 0x06) return constant;
    if (operation === 0x20) {
      word = memory.readUInt32LE(constant);
      continue;
    }
    const isTrue = { 0x15: word === constant, 0x35: word >= constant, 0x45: (word & constant) !== 0 }[operation];
    if (isTrue === undefined) throw new Error(`operation ${operation} at ${at}`);
    at += 8 * filter.readUInt8(at + (isTrue ? 2 : 3));
  }
  throw new Error('the filter has no end');
}

const X64 = 0xc000003e;
const ARM64 = 0xc00000b7;

/** The numbers are from `man 2 syscalls` and the headers of both architectures. */
const CALLS: readonly [what: string, answer: number | undefined, x64: number | null, arm64: number | null, first?: number][] = [
  ['read', ALLOWED, 0, 63],
  ['mmap', ALLOWED, 9, 222],
  ['execve', ALLOWED, 59, 221],
  ['ptrace', EPERM, 101, 117],
  ['fork', EPERM, 57, null],
  ['mount', EPERM, 165, 40],
  ['unshare', EPERM, 272, 97],
  ['bpf', EPERM, 321, 280],
  ['keyctl', EPERM, 250, 219],
  ['io_uring_setup', ENOSYS, 425, 425],
  ['clone3', ENOSYS, 435, 435],
  ['chmod', EPERM, 90, null],
  ['fchmodat', EPERM, 268, 53],
  ['setsid', EPERM, 112, 157],
  ['setpgid', EPERM, 109, 154],
  ['timer_create', ENOSYS, 222, 107],
  ['inotify_init1', EPERM, 294, 26],
  ['a call that is newer than the filter', ENOSYS, 463, 463],
  ['a thread', ALLOWED, 56, 220, 0x3d0f00],
  ['a process', EPERM, 56, 220, 0x01200011],
  ['a user namespace', EPERM, 56, 220, 0x10000011],
  ['an internet socket', EAFNOSUPPORT, 41, 198, 2],
  ['a local socket', EAFNOSUPPORT, 41, 198, 1],
  ['pair of sockets', ALLOWED, 53, 199, 1],
  ['pair of sockets of another family', EAFNOSUPPORT, 53, 199, 16],
];

describe('the filter for a single process', () => {
  it.each(['x64', 'arm64'] as const)('answers as it should on %s', (arch: FilteredArch) => {
    const filter = singleProcessFilter(arch);
    const architecture = arch === 'x64' ? X64 : ARM64;
    for (const [what, expected, x64, arm64, first] of CALLS) {
      const number = arch === 'x64' ? x64 : arm64;
      if (number !== null) expect([what, answer(filter, { number, architecture, ...(first && { first }) })]).toEqual([what, expected]);
    }
  });

  it.each([
    ['private memory', ALLOWED, 0x4022],
    ['a library', ALLOWED, 0x802],
    ['a shared file mapping', ALLOWED, 0x01],
    ['shared anonymous memory', ENOMEM, 0x21],
    ['shared anonymous memory with the newer flag', ENOMEM, 0x23],
    ['memory that grows downwards', ENOMEM, 0x122],
  ])('lets a process map what its limits count: %s', (_what, expected, fourth) => {
    expect(answer(singleProcessFilter('x64'), { number: 9, architecture: X64, fourth })).toBe(expected);
    expect(answer(singleProcessFilter('arm64'), { number: 222, architecture: ARM64, fourth })).toBe(expected);
  });

  it.each([
    ['read its flags', ALLOWED, 3],
    ['choose the signal that wakes it', EPERM, 10],
    ['take a lease', EPERM, 1024],
    ['enlarge a pipe', EPERM, 1031],
  ])('allows only fcntl commands that affect no other process: %s', (_what, expected, second) => {
    expect(answer(singleProcessFilter('x64'), { number: 72, architecture: X64, second })).toBe(expected);
    expect(answer(singleProcessFilter('arm64'), { number: 25, architecture: ARM64, second })).toBe(expected);
  });

  it('gives the CUDA driver shared memory and Unix sockets, and no network or process', () => {
    const calls = [{ number: 319 }, { number: 9, fourth: 0x21 }, { number: 41, first: 1 }, { number: 41, first: 2 }, { number: 57 }];
    const answers = (loadsCuda: boolean): number[] =>
      calls.map((call) => answer(singleProcessFilter('x64', { loadsCuda }), { ...call, architecture: X64 }));
    expect(answers(true)).toEqual([ALLOWED, ALLOWED, ALLOWED, EAFNOSUPPORT, EPERM]);
    expect(answers(false)).toEqual([EPERM, ENOMEM, EAFNOSUPPORT, EAFNOSUPPORT, EPERM]);
  });

  it('kills a process that uses the system calls of another architecture', () => {
    expect(answer(singleProcessFilter('x64'), { number: 0, architecture: 0x40000003 })).toBe(KILLED);
    expect(answer(singleProcessFilter('x64'), { number: 0x40000000 + 101, architecture: X64 })).toBe(ENOSYS);
    expect(answer(singleProcessFilter('arm64'), { number: 63, architecture: X64 })).toBe(KILLED);
  });
});

describe.each(['x64', 'arm64'] as const)('the filter for a process tree on %s', (arch) => {
  const ask = (filter: Buffer, x64: number, arm64: number, more = {}): number =>
    answer(filter, arch === 'x64' ? { number: x64, architecture: X64, ...more } : { number: arm64, architecture: ARM64, ...more });
  const plain = processTreeFilter(arch, { hasCgroup: false, hasGpus: false });

  it.each([
    ['a process', ALLOWED, 56, 220, { first: 0x01200011 }],
    ['a user namespace', EPERM, 56, 220, { first: 0x10000011 }],
    ['a network namespace', EPERM, 56, 220, { first: 0x40000011 }],
    ['unshare', EPERM, 272, 97, {}],
    ['mount', EPERM, 165, 40, {}],
    ['ptrace', EPERM, 101, 117, {}],
    ['setsid', ALLOWED, 112, 157, {}],
    ['fchmodat', ALLOWED, 268, 53, {}],
    ['mknodat', ALLOWED, 259, 33, {}],
    ['setxattr', EOPNOTSUPP, 188, 5, {}],
    ['fallocate', EOPNOTSUPP, 285, 47, {}],
    ['shared anonymous memory', ALLOWED, 9, 222, { fourth: 0x21 }],
    ['a unix socket', ALLOWED, 41, 198, { first: 1 }],
    ['an IPv6 socket', ALLOWED, 41, 198, { first: 10 }],
    ['a routing socket', ALLOWED, 41, 198, { first: 16 }],
    ['a netfilter socket', EAFNOSUPPORT, 41, 198, { first: 16, third: 12 }],
    ['a vsock', EAFNOSUPPORT, 41, 198, { first: 40 }],
    ['its own resource limits', ALLOWED, 302, 261, {}],
    ['the resource limits of the supervisor', EPERM, 302, 261, { first: 1 }],
    ['the ordinary scheduling policy', ALLOWED, 144, 119, {}],
    ['a real-time policy', EPERM, 144, 119, { second: 1 }],
    ['the policy of the supervisor', EPERM, 144, 119, { first: 1, second: 5 }],
    ['fixed addresses', ALLOWED, 135, 92, { first: 0x40000 }],
    ['another personality', EPERM, 135, 92, { first: 0x400000 }],
    ['a filter of its own', ALLOWED, 317, 277, { first: 1 }],
    ['a listener of its own', EPERM, 317, 277, { first: 1, second: 8 }],
    ['typing into a terminal', EPERM, 16, 29, { second: 0x5412 }],
  ])('decides on %s', (_what, expected, x64, arm64, more) => {
    expect(ask(plain, x64, arm64, more)).toBe(expected);
  });

  it('lets a job with GPUs extend a file, as NCCL does, but not reserve space behind its end', () => {
    const filter = processTreeFilter(arch, { hasCgroup: false, hasGpus: true });
    expect([0, 1].map((mode) => ask(filter, 285, 47, { second: mode }))).toEqual([ALLOWED, EOPNOTSUPP]);
  });

  it.each([
    [false, false, [ENOSYS, ENOSYS, ENOSYS]],
    [false, true, [ALLOWED, ENOSYS, ENOSYS]],
    [true, false, [ALLOWED, ALLOWED, ALLOWED]],
  ])('decides on memfd_create, shmget and timer_create with a cgroup: %s, with GPUs: %s', (hasCgroup, hasGpus, expected) => {
    const filter = processTreeFilter(arch, { hasCgroup, hasGpus });
    expect([ask(filter, 319, 279), ask(filter, 29, 194), ask(filter, 222, 107)]).toEqual(expected);
  });

  it('allows timers without a cgroup if the supervisor can list them', () => {
    const filter = processTreeFilter(arch, { hasCgroup: false, hasGpus: false, allowsTimers: true });
    expect([ask(filter, 29, 194), ask(filter, 222, 107)]).toEqual([ENOSYS, ALLOWED]);
  });
});
