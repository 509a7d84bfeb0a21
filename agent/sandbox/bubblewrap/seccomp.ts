import {
  ALLOW,
  always,
  answer,
  answerIf,
  assemble,
  byArgument,
  type Calls,
  ENOSYS,
  type FilteredArch,
  type Instruction,
  loadArgument,
  NOTIFY,
  OP,
  refuse,
  type Rule,
} from '../calls/filter-program.ts';

/** The system calls that each kind of sandbox refuses, with the reasons. docs/reference/sandbox.md repeats those of commands. */

const EPERM = refuse(1);
const ENOMEM = refuse(12);
/** Libraries fall back to another method after this error, as after ENOSYS. */
const EOPNOTSUPP = refuse(95);
const EAFNOSUPPORT = refuse(97);

const FAMILY = { unix: 1, inet: 2, inet6: 10, netlink: 16 } as const;
const NETLINK_ROUTE = 0;
const CLONE_THREAD = 0x10000;
const CLONE_NAMESPACES = 0x7e020000;
/** F_SETSIG could wake a suspended process, F_SETLEASE blocks others who open the file, and F_SETPIPE_SZ draws on a quota of the whole user. */
const REFUSED_FCNTLS = [10, 1024, 1031];
/** TIOCSTI and TIOCLINUX type into a terminal. */
const REFUSED_IOCTLS = [0x5412, 0x541c];
const MAP = { shared: 0x01, anonymous: 0x20, growsDown: 0x100 } as const;
/** SCHED_OTHER, SCHED_BATCH and SCHED_IDLE, also with SCHED_RESET_ON_FORK. None ranks above the machine's user. */
const ORDINARY_POLICIES = [0, 3, 5].flatMap((policy) => [policy, policy | 0x40000000]);
/** The query, the default, and ADDR_NO_RANDOMIZE, with which sanitizers restart themselves. */
const ORDINARY_PERSONALITIES = [0xffffffff, 0, 0x40000];
const NEW_LISTENER = 8;

/** Access to other processes. Only a supervisor may have it. */
const TRACING: Calls = { ptrace: [101, 117], process_vm_readv: [310, 270], process_vm_writev: [311, 271] };

/** Refused in every sandbox. */
const DENIED: Calls = {
  // Access to other processes.
  process_madvise: [440, 440],
  kcmp: [312, 272],
  pidfd_getfd: [438, 438],
  // The kernel's keyring belongs to no namespace.
  keyctl: [250, 219],
  add_key: [248, 217],
  request_key: [249, 218],
  // Large parts of the kernel's attack surface.
  bpf: [321, 280],
  perf_event_open: [298, 241],
  vmsplice: [278, 75],
  modify_ldt: [154, null],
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
  mq_open: [240, 180],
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
  sethostname: [170, 161],
  setdomainname: [171, 162],
  iopl: [172, null],
  ioperm: [173, null],
  syslog: [103, 116],
  vhangup: [153, 58],
  lsm_set_self_attr: [460, 460],
  fanotify_init: [300, 262],
  fanotify_mark: [301, 263],
  // Memory placement and scheduling policy.
  migrate_pages: [256, 238],
  move_pages: [279, 239],
  set_mempolicy_home_node: [450, 450],
  sched_setattr: [314, 274],
  // Memory that cannot be swapped or measured.
  memfd_secret: [447, 447],
  // Obsolete calls.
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

/** Reported as missing in every sandbox. Node and the C library work without them. */
const MISSING: Calls = {
  clone3: [435, 435],
  io_uring_setup: [425, 425],
  io_uring_enter: [426, 426],
  io_uring_register: [427, 427],
  statmount: [457, 457],
  listmount: [458, 458],
  userfaultfd: [323, 282],
};

const OWNERS: Calls = { chown: [92, null], fchown: [93, 55], lchown: [94, null], fchownat: [260, 54] };

/** What a tree of processes needs and a single process does not. */
const PROCESSES: Calls = {
  fork: [57, null],
  vfork: [58, null],
  setsid: [112, 157],
  setpgid: [109, 154],
  mknod: [133, null],
  mknodat: [259, 33],
  chmod: [90, null],
  fchmod: [91, 52],
  fchmodat: [268, 53],
  fchmodat2: [452, 452],
  ...OWNERS,
  mbind: [237, 235],
  set_mempolicy: [238, 237],
  get_mempolicy: [239, 236],
};

/** Extended attributes would outlive a command on the folders of a sandbox that is reused. */
const EXTENDED_ATTRIBUTES: Calls = {
  setxattr: [188, 5],
  lsetxattr: [189, 6],
  fsetxattr: [190, 7],
};

/** Memory that only a cgroup accounts for. */
const MEMORY_FILES: Calls = {
  memfd_create: [319, 279],
};

/** Memory that outlives its processes. */
export const SYSTEM_V: Calls = {
  shmget: [29, 194],
  msgget: [68, 186],
  semget: [64, 190],
};

/** The kernel allows each user only a few instances, which the machine's user needs. */
export const INOTIFY: Calls = {
  inotify_init: [253, null],
  inotify_init1: [294, 26],
};

/** A timer can send SIGCONT, which wakes a process that SIGSTOP has suspended. */
export const TIMERS: Calls = { timer_create: [222, 107] };

const FALLOCATE: Calls = { fallocate: [285, 47] };
const CLONE: Calls = { clone: [56, 220] };
const SOCKET: Calls = { socket: [41, 198] };
const SOCKETPAIR: Calls = { socketpair: [53, 199] };
const FCNTL: Calls = { fcntl: [72, 25] };
const IOCTL: Calls = { ioctl: [16, 29] };
const MMAP: Calls = { mmap: [9, 222] };
const PRLIMIT: Calls = { prlimit: [302, 261] };
const SCHEDULER: Calls = { sched_setscheduler: [144, 119] };
const PERSONALITY: Calls = { personality: [135, 92] };
const SECCOMP: Calls = { seccomp: [317, 277] };
/** Without capabilities, they only read the state of the clock. */
const CLOCK_STATE: Calls = { clock_adjtime: [305, 266], adjtimex: [159, 171] };

const COMMON: readonly Rule[] = [
  always(EPERM, TRACING, DENIED),
  always(ENOSYS, MISSING),
  byArgument(SOCKETPAIR, 0, [FAMILY.unix], ALLOW, EAFNOSUPPORT),
  byArgument(FCNTL, 1, REFUSED_FCNTLS, EPERM, ALLOW),
  byArgument(IOCTL, 1, REFUSED_IOCTLS, EPERM, ALLOW),
];

/**
 * For one process that may compute, have threads and use the files that it has. It can start no process and open no socket. The CUDA driver
 * also gets shared memory and Unix sockets, which end in the sandbox's own network namespace.
 */
export function singleProcessFilter(arch: FilteredArch, { loadsCuda = false }: { loadsCuda?: boolean } = {}): Buffer {
  const sharedAnonymous: Instruction[] = loadsCuda ? [] : [[OP.anyBit, 0, 2, MAP.anonymous], ...answerIf(OP.anyBit, MAP.shared, ENOMEM)];
  return assemble(arch, [
    ...COMMON,
    always(EPERM, PROCESSES, EXTENDED_ATTRIBUTES, loadsCuda ? {} : MEMORY_FILES, SYSTEM_V, INOTIFY),
    always(EPERM, SCHEDULER, PERSONALITY, CLOCK_STATE),
    always(ENOSYS, TIMERS),
    byArgument(SOCKET, 0, loadsCuda ? [FAMILY.unix] : [], ALLOW, EAFNOSUPPORT),
    [CLONE, [loadArgument(0), ...answerIf(OP.anyBit, CLONE_THREAD, ALLOW), answer(EPERM)]],
    [MMAP, [loadArgument(3), ...answerIf(OP.anyBit, MAP.growsDown, ENOMEM), ...sharedAnonymous, answer(ALLOW)]],
  ]);
}

/**
 * For bubblewrap's supervisor, which adds a stricter filter to each command. An error here would take precedence over that filter's
 * notification, and the refusal could not be recorded. A notification without a listener fails with ENOSYS.
 */
export function supervisorFilter(arch: FilteredArch): Buffer {
  return assemble(arch, [always(NOTIFY, DENIED)]);
}

type TreeFacts = Readonly<Record<'hasCgroup' | 'hasGpus' | 'allowsTimers', boolean>>;

/** For a tree of ordinary programs. Their sockets end in the sandbox's own network namespace. */
export function treeRules({ hasCgroup, hasGpus, allowsTimers }: TreeFacts, hasInternet = true, supervisor = 1): Rule[] {
  const families = [FAMILY.unix, ...(hasInternet ? [FAMILY.inet, FAMILY.inet6] : [])].flatMap((family) =>
    answerIf(OP.equal, family, ALLOW),
  );
  // getifaddrs needs a routing socket.
  const routing: Instruction[] = [[OP.equal, 0, 3, FAMILY.netlink], loadArgument(2), ...answerIf(OP.equal, NETLINK_ROUTE, ALLOW)];
  const [, ordinaryPolicy] = byArgument(SCHEDULER, 1, ORDINARY_POLICIES, ALLOW, EPERM);
  return [
    ...COMMON,
    always(EOPNOTSUPP, EXTENDED_ATTRIBUTES),
    // One call could take much disk space before the next measurement. NCCL has no fallback, and the limit of a file's size bounds its mode 0.
    byArgument(FALLOCATE, 1, hasGpus ? [0] : [], ALLOW, EOPNOTSUPP),
    always(ENOSYS, INOTIFY),
    ...(hasCgroup ? [] : [always(ENOSYS, SYSTEM_V, allowsTimers ? {} : TIMERS)]),
    // CUDA does not start without memfd_create.
    ...(hasCgroup || hasGpus ? [] : [always(ENOSYS, MEMORY_FILES)]),
    [SOCKET, [loadArgument(0), ...families, ...routing, answer(EAFNOSUPPORT)]],
    [CLONE, [loadArgument(0), ...answerIf(OP.anyBit, CLONE_NAMESPACES, EPERM), answer(ALLOW)]],
    // A resource limit could kill the supervisor, which would look like a fault of the machine.
    byArgument(PRLIMIT, 0, [supervisor], EPERM, ALLOW),
    [SCHEDULER, [loadArgument(0), ...answerIf(OP.equal, supervisor, EPERM), ...ordinaryPolicy]],
    byArgument(PERSONALITY, 0, ORDINARY_PERSONALITIES, ALLOW, EPERM),
    // A listener of the command's own could let a refused call continue.
    [SECCOMP, [loadArgument(1), ...answerIf(OP.anyBit, NEW_LISTENER, EPERM), answer(ALLOW)]],
  ];
}

/** Without an IPC namespace, these would reach the objects of other programs. */
const FOREIGN_MEMORY: Calls = { shmat: [30, 196], shmctl: [31, 195], semop: [65, 193], semctl: [66, 191], semtimedop: [220, 192] };
const FOREIGN_QUEUES: Calls = { msgsnd: [69, 189], msgrcv: [70, 188], msgctl: [71, 187], mq_unlink: [241, 181] };
const KILL_CALL: Calls = { kill: [62, 129] };

type SharedFacts = Readonly<Record<'hasTcp' | 'hasGpus' | 'isRoot' | 'mayTruncate', boolean> & { supervisor: number }>;

/** For a tree without namespaces, which shares the machine's network and processes. */
export function sharedMachineRules({ supervisor, hasTcp, hasGpus, isRoot, mayTruncate }: SharedFacts): Rule[] {
  return [
    ...treeRules({ hasCgroup: false, hasGpus, allowsTimers: false }, hasTcp, supervisor),
    always(ENOSYS, FOREIGN_MEMORY, FOREIGN_QUEUES),
    // -1 means every process of the user.
    byArgument(KILL_CALL, 0, [-1, supervisor, -supervisor], EPERM, ALLOW),
    // As root, `tar` and `cp -a` fail unless they can set owners. The calls succeed without an effect.
    ...(isRoot ? [always(refuse(0), OWNERS)] : []),
    ...(mayTruncate ? [] : [always(EPERM, { truncate: [76, 45] })]),
  ];
}
