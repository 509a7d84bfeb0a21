/** Of `struct seccomp_data` in linux/seccomp.h; arguments have 64 bits, and their low half comes first on both machines. */
const AT = { number: 0, architecture: 4, firstArgument: 16, secondArgument: 24, fourthArgument: 40 } as const;
/** Classic BPF: load a word, compare it with a constant, answer. */
const OP = { load: 0x20, equal: 0x15, atLeast: 0x35, anyBit: 0x45, answer: 0x06 } as const;

const ALLOW = 0x7fff0000;
const KILL = 0x80000000;
const refuse = (errno: number): number => 0x00050000 | errno;
const EPERM = refuse(1);
/** "There is no such call": libraries go another way then. */
const ENOSYS = refuse(38);
const ENOMEM = refuse(12);
const EAFNOSUPPORT = refuse(97);

const AF_UNIX = 1;
const CLONE_THREAD = 0x10000;
/** Of fcntl's commands. A signal of the program's choice would wake it while it is held; a lease keeps others waiting who open the file. */
const SET = { signal: 10, lease: 1024, pipeSize: 1031 } as const;
/** Of mmap's flags. */
const MAP = { shared: 0x01, anonymous: 0x20, growsDown: 0x100 } as const;
/** Calls of 32-bit programs on x64 have this bit. */
const X32 = 0x40000000;

export type FilteredArch = 'x64' | 'arm64';
/** AUDIT_ARCH_X86_64 and AUDIT_ARCH_AARCH64. */
const ARCHITECTURE: Readonly<Record<FilteredArch, number>> = { x64: 0xc000003e, arm64: 0xc00000b7 };

/** Whatever came to the kernel after it answers ENOSYS until somebody has looked at it here. */
const NEWEST = 462;

type Numbers = readonly [x64: number | null, arm64: number | null];

/** Numbers as in the kernel's tables: arch/x86/entry/syscalls/syscall_64.tbl and include/uapi/asm-generic/unistd.h. */
const DENIED: Readonly<Record<string, Numbers>> = {
  // Into and over other processes.
  ptrace: [101, 117],
  process_vm_readv: [310, 270],
  process_vm_writev: [311, 271],
  process_madvise: [440, 440],
  kcmp: [312, 272],
  pidfd_getfd: [438, 438],
  fork: [57, null],
  vfork: [58, null],
  // Out of the process group, in which it is held while its machine is paused.
  setsid: [112, 157],
  setpgid: [109, 154],
  // The keyring of the kernel belongs to no namespace.
  keyctl: [250, 219],
  add_key: [248, 217],
  request_key: [249, 218],
  // Large doors into the kernel.
  bpf: [321, 280],
  perf_event_open: [298, 241],
  vmsplice: [278, 75],
  modify_ldt: [154, null],
  personality: [135, 92],
  // Mounts, namespaces, and files by handle.
  mount: [165, 40],
  umount2: [166, 39],
  pivot_root: [155, 41],
  chroot: [161, 51],
  fsopen: [430, 430],
  fsconfig: [431, 431],
  fsmount: [432, 432],
  fspick: [433, 433],
  move_mount: [429, 429],
  open_tree: [428, 428],
  mount_setattr: [442, 442],
  unshare: [272, 97],
  setns: [308, 268],
  open_by_handle_at: [304, 265],
  name_to_handle_at: [303, 264],
  mknod: [133, null],
  mknodat: [259, 33],
  mq_open: [240, 180],
  // The rights of files: devices are those of this machine, and an agent that is root may change them.
  chmod: [90, null],
  fchmod: [91, 52],
  fchmodat: [268, 53],
  fchmodat2: [452, 452],
  chown: [92, null],
  fchown: [93, 55],
  lchown: [94, null],
  fchownat: [260, 54],
  setxattr: [188, 5],
  lsetxattr: [189, 6],
  fsetxattr: [190, 7],
  // The machine itself.
  kexec_load: [246, 104],
  kexec_file_load: [320, 294],
  init_module: [175, 105],
  finit_module: [313, 273],
  delete_module: [176, 106],
  reboot: [169, 142],
  swapon: [167, 224],
  swapoff: [168, 225],
  acct: [163, 89],
  quotactl: [179, 60],
  quotactl_fd: [443, 443],
  settimeofday: [164, 170],
  clock_settime: [227, 112],
  clock_adjtime: [305, 266],
  adjtimex: [159, 171],
  sethostname: [170, 161],
  setdomainname: [171, 162],
  iopl: [172, null],
  ioperm: [173, null],
  syslog: [103, 116],
  vhangup: [153, 58],
  lsm_set_self_attr: [460, 460],
  fanotify_init: [300, 262],
  fanotify_mark: [301, 263],
  // Where memory and threads of others lie.
  mbind: [237, 235],
  set_mempolicy: [238, 237],
  get_mempolicy: [239, 236],
  migrate_pages: [256, 238],
  move_pages: [279, 239],
  set_mempolicy_home_node: [450, 450],
  sched_setattr: [314, 274],
  sched_setscheduler: [144, 119],
  // Memory that counts for no limit of the process.
  memfd_create: [319, 279],
  memfd_secret: [447, 447],
  shmget: [29, 194],
  msgget: [68, 186],
  semget: [64, 190],
  // A few for all that its user runs.
  inotify_init: [253, null],
  inotify_init1: [294, 26],
  // Of long ago.
  nfsservctl: [180, 42],
  lookup_dcookie: [212, 18],
  uselib: [134, null],
  ustat: [136, null],
  sysfs: [139, null],
  _sysctl: [156, null],
  create_module: [174, null],
  get_kernel_syms: [177, null],
  query_module: [178, null],
  afs_syscall: [183, null],
};

/** Node and the C library do without these when they are told that there are none. */
const MISSING: Readonly<Record<string, Numbers>> = {
  clone3: [435, 435],
  io_uring_setup: [425, 425],
  io_uring_enter: [426, 426],
  io_uring_register: [427, 427],
  statmount: [457, 457],
  listmount: [458, 458],
  userfaultfd: [323, 282],
  // A timer may send SIGCONT, which wakes a process that is held.
  timer_create: [222, 107],
};

const CLONE: Numbers = [56, 220];
const SOCKET: Numbers = [41, 198];
const SOCKETPAIR: Numbers = [53, 199];
const FCNTL: Numbers = [72, 25];
const MMAP: Numbers = [9, 222];

type Instruction = readonly [operation: number, whenTrue: number, whenFalse: number, constant: number];

/**
 * The filter for the system calls of one process that runs code nobody trusts: a program for seccomp's machine, assembled here, so that no library
 * and no compiler is needed where an agent runs.
 *
 * The process may compute, have threads, and use the files that it has. It may start no other process, open no socket, look into no other
 * process, change no mount or namespace, and use none of the large doors into the kernel that it does not need.
 */
export function systemCallFilter(arch: FilteredArch): Buffer {
  const numberOf = ([x64, arm64]: Numbers): number | null => (arch === 'x64' ? x64 : arm64);
  const load = (offset: number): Instruction => [OP.load, 0, 0, offset];
  const answer = (what: number): Instruction => [OP.answer, 0, 0, what];
  /** Answers when the number is that one; the next instruction looks at the next. */
  const deny = (numbers: Numbers, what: number): readonly Instruction[] => {
    const number = numberOf(numbers);
    return number === null ? [] : [[OP.equal, 0, 1, number], answer(what)];
  };
  /** Allowed only when the first argument passes `test`. */
  const check = (numbers: Numbers, [test, constant]: readonly [number, number], what: number): readonly Instruction[] => [
    [OP.equal, 0, 4, numberOf(numbers) ?? -1],
    load(AT.firstArgument),
    [test, 0, 1, constant],
    answer(ALLOW),
    answer(what),
  ];

  const program: readonly Instruction[] = [
    load(AT.architecture),
    [OP.equal, 1, 0, ARCHITECTURE[arch]],
    answer(KILL),
    load(AT.number),
    ...(arch === 'x64' ? ([[OP.atLeast, 0, 1, X32], answer(ENOSYS)] as const) : []),
    [OP.atLeast, 0, 1, NEWEST + 1],
    answer(ENOSYS),
    ...Object.values(DENIED).flatMap((numbers) => deny(numbers, EPERM)),
    ...Object.values(MISSING).flatMap((numbers) => deny(numbers, ENOSYS)),
    ...deny(SOCKET, EAFNOSUPPORT),
    ...check(CLONE, [OP.anyBit, CLONE_THREAD], EPERM),
    ...check(SOCKETPAIR, [OP.equal, AF_UNIX], EAFNOSUPPORT),
    [OP.equal, 0, 6, numberOf(FCNTL) ?? -1],
    load(AT.secondArgument),
    [OP.equal, 2, 0, SET.signal],
    [OP.equal, 1, 0, SET.lease],
    [OP.equal, 0, 1, SET.pipeSize],
    answer(EPERM),
    answer(ALLOW),
    // Neither memory that is shared though no file lies behind it, nor stacks of its own making: no limit counts them.
    [OP.equal, 0, 6, numberOf(MMAP) ?? -1],
    load(AT.fourthArgument),
    [OP.anyBit, 2, 0, MAP.growsDown],
    [OP.anyBit, 0, 2, MAP.anonymous],
    [OP.anyBit, 0, 1, MAP.shared],
    answer(ENOMEM),
    answer(ALLOW),
    answer(ALLOW),
  ];
  const bytes = Buffer.alloc(program.length * 8);
  for (const [n, [operation, whenTrue, whenFalse, constant]] of program.entries()) {
    bytes.writeUInt16LE(operation, n * 8);
    bytes.writeUInt8(whenTrue, n * 8 + 2);
    bytes.writeUInt8(whenFalse, n * 8 + 3);
    bytes.writeUInt32LE(constant >>> 0, n * 8 + 4);
  }
  return bytes;
}
