import { existsSync } from 'node:fs';
import { availableParallelism, constants } from 'node:os';

import { readKernelFile } from '#runtime/os/processes.ts';

import { INOTIFY, SYSTEM_V, TIMERS, treeRules } from '../bubblewrap/seccomp.ts';
import { listOf } from '../bubblewrap/supervisor-link.ts';
import { SHARED_FOLDERS_PATH, type TreeOptions } from '../process-tree.ts';
import {
  ALLOW,
  always,
  answer,
  answerIf,
  assemble,
  byArgument,
  type Calls,
  ENOSYS,
  errnoOf,
  type FilteredArch,
  loadArgument,
  NOTIFY,
  numbered,
  OP,
  type Rule,
} from './filter-program.ts';

/** The seccomp filters of commands, and the handler of listener.pl for each call that they pass to the supervisor (decision 0113). */

interface Handled {
  readonly rule: Rule;
  /** A key of `%HANDLERS` in listener.pl. */
  readonly handler: string;
  /** The handler's second parameter. For a call with a path it is 1 if the descriptor of a folder precedes the path. */
  readonly option?: number;
}

const handled = (handler: string, calls: Calls, option = 0): Handled => ({ rule: always(NOTIFY, calls), handler, option });

const AT_EMPTY_PATH = 0x1000;

/** Notifies the supervisor unless argument number `flags` has AT_EMPTY_PATH, as in the C library's `fstat`, which names no path. */
function lookUpUnlessEmpty(calls: Calls, flags: number): Handled {
  return { rule: [calls, [loadArgument(flags), ...answerIf(OP.anyBit, AT_EMPTY_PATH, ALLOW), answer(NOTIFY)]], handler: 'look', option: 1 };
}

/** These signals come from a fault of the thread itself or from a terminal, so they interrupt no call. See also `INTERRUPTS`. */
const UNDELAYED_SIGNALS = [
  'INT',
  'QUIT',
  'ILL',
  'TRAP',
  'ABRT',
  'BUS',
  'FPE',
  'SEGV',
  'PIPE',
  'TSTP',
  'TTIN',
  'TTOU',
  'XFSZ',
  'WINCH',
  'SYS',
] as const;

function signalHandlers(): Handled {
  const numbers = UNDELAYED_SIGNALS.map((name) => constants.signals[`SIG${name}`]);
  const [calls, bySignal] = byArgument({ rt_sigaction: [13, 134] }, 0, numbers, ALLOW, NOTIFY);
  return { rule: [calls, [loadArgument(1), ...answerIf(OP.equal, 0, ALLOW), ...bySignal]], handler: 'sigaction' };
}

const { SIGINT, SIGQUIT } = constants.signals;
const KILL: Calls = { kill: [62, 129] };
const SIGNALLING: Calls = { ...KILL, tkill: [200, 130], rt_sigqueueinfo: [129, 138], pidfd_send_signal: [424, 424] };

/** `timeout -s INT` and Jupyter send these signals without a terminal. */
const INTERRUPTS: readonly Handled[] = [
  { rule: byArgument(SIGNALLING, 1, [SIGINT, SIGQUIT], NOTIFY, ALLOW), handler: 'interrupt' },
  { rule: byArgument({ tgkill: [234, 131] }, 2, [SIGINT, SIGQUIT], NOTIFY, ALLOW), handler: 'interrupt' },
];

const PATHS: readonly Handled[] = [
  handled('open', { openat: [257, 56] }, 1),
  handled('open', { open: [2, null] }),
  handled('open_how', { openat2: [437, 437] }, 1),
  lookUpUnlessEmpty({ newfstatat: [262, 79] }, 3),
  lookUpUnlessEmpty({ statx: [332, 291] }, 2),
  handled('look', { stat: [4, null], lstat: [6, null], access: [21, null], readlink: [89, null], chdir: [80, 49] }),
  handled('look', { faccessat: [269, 48], faccessat2: [439, 439], readlinkat: [267, 78] }, 1),
  handled('list', { getdents: [78, null], getdents64: [217, 61] }),
  handled('execute', { execve: [59, 221] }),
  handled('execute', { execveat: [322, 281] }, 1),
];

const NEW_FOLDERS = [handled('create', { mkdir: [83, null] }), handled('create', { mkdirat: [258, 34] }, 1)];

/** The calls other than `open` and `MOVES` that make a path. */
const CREATIONS = [
  ...NEW_FOLDERS,
  handled('open_new', { creat: [85, null] }),
  handled('symlink', { symlink: [88, null] }),
  handled('symlink', { symlinkat: [266, 36] }, 1),
];

/** The other calls whose result depends on a path. Only capture.pl has handlers for all of them. */
const CHANGES: readonly Handled[] = [
  handled('look', {
    chmod: [90, null],
    chown: [92, null],
    lchown: [94, null],
    utime: [132, null],
    utimes: [235, null],
    truncate: [76, 45],
  }),
  handled('look', { statfs: [137, 43], getxattr: [191, 8], lgetxattr: [192, 9], listxattr: [194, 11], llistxattr: [195, 12] }),
  handled('look', { fchmodat: [268, 53], fchmodat2: [452, 452], fchownat: [260, 54], futimesat: [261, null], utimensat: [280, 88] }, 1),
  handled('remove', { unlink: [87, null], rmdir: [84, null] }),
  handled('remove', { unlinkat: [263, 35] }, 1),
];

const MOVES = [
  handled('move', { rename: [82, null], link: [86, null] }),
  handled('move', { renameat: [264, 38], renameat2: [316, 276], linkat: [265, 37] }, 1),
];

const CONNECTIONS = [handled('connect', { connect: [42, 203] }), handled('serve', { bind: [49, 200] })];

const OVERLAY = handled('overlay', { rename: [82, null], renameat: [264, 38], renameat2: [316, 276], link: [86, null], linkat: [265, 37] });

/** All jobs together get a quarter of the user's limits, divided by cores. The machine's user needs the rest. */
function inotifyCaps({ cores = 1 }: TreeOptions): Handled[] {
  const share = Math.min(1, cores / availableParallelism()) / 4;
  const capOf = (limit: string): number => Math.ceil(share * Number(readKernelFile(`/proc/sys/fs/inotify/${limit}`)));
  return [
    handled('inotify', INOTIFY, capOf('max_user_instances')),
    handled('inotify_watch', { inotify_add_watch: [254, 27] }, capOf('max_user_watches')),
  ];
}

/** Its client repeats a call that has made a path in an unsent folder. Other commands are spared the notifications for that. */
function isWatchedWorker({ isWatched, hasChannel }: TreeOptions): boolean {
  return isWatched === true && hasChannel === true;
}

function ofMainCommand({ isWatched, isChecked, exactCores, cores = 1 }: TreeOptions): Handled[] {
  const affinity = [
    handled('affinity', { sched_getaffinity: [204, 123] }, Math.ceil(cores)),
    handled('ignore', { sched_setaffinity: [203, 122] }),
  ];
  const alarms = isChecked === true ? [handled('alarm', { alarm: [37, null] }), handled('alarm', { setitimer: [38, 103] }, 1)] : [];
  return [...(isWatched === true ? [...PATHS, signalHandlers(), ...INTERRUPTS, ...alarms] : []), ...(exactCores === true ? affinity : [])];
}

/** The supervisor refuses in the kernel's place, and records it. The C library tries `clone3` for every thread, and then uses `clone`. */
function refusals(rules: readonly Rule[]): Handled[] {
  const notified = rules.map(([calls, body]): Handled => ({
    rule: [calls, body.map((instruction) => (errnoOf(instruction) > 0 ? answer(NOTIFY) : instruction))],
    handler: 'refuse',
    option: Math.max(...body.map(errnoOf)),
  }));
  return [{ rule: always(ENOSYS, { clone3: [435, 435] }), handler: 'refuse' }, ...notified];
}

/** What record.pl must know of a sandbox's paths. */
interface View {
  readonly work: string;
  /** Folders in which the supervisor looks nothing up. */
  readonly ignored?: readonly string[];
}

/** The arguments of `set_up_listening`. They are empty if the filters notify nobody. */
type Listening = readonly (string | number)[];

function listeningOf(arch: FilteredArch, all: readonly Handled[], { isWatched }: TreeOptions, { work, ignored = [] }: View): Listening {
  const table = all.flatMap(({ rule: [calls], handler, option = 0 }) =>
    numbered(arch, calls).flatMap(({ number, name }) => [number, handler, option, name]),
  );
  return [isWatched === true ? work : '', ...listOf(ignored), ...table];
}

function filterOf(arch: FilteredArch, all: readonly Handled[], rules: readonly Rule[] = []): string {
  return assemble(arch, [...all.map(({ rule }) => rule), ...rules]).toString('hex');
}

interface TreeFacts extends Partial<Pick<View, 'work'>> {
  readonly listens: boolean;
  readonly hasCgroup: boolean;
  readonly followsPaths?: boolean;
}

/** Under bubblewrap: the filters of the main command and of those of `corpgrid exec` (`entered`), in hexadecimal digits. */
export function treeFilters(
  arch: FilteredArch,
  options: TreeOptions,
  { listens, hasCgroup, followsPaths = false, work = '/work' }: TreeFacts,
): { readonly main: string; readonly entered: string; readonly listening: Listening } {
  const listsTimers = existsSync('/proc/self/timers');
  const facts = { hasCgroup, hasGpus: options.gpus !== undefined };
  const mainRules = treeRules({ ...facts, allowsTimers: false });
  const enteredRules = treeRules({ ...facts, allowsTimers: listsTimers });
  if (!listens) return { main: filterOf(arch, [], mainRules), entered: filterOf(arch, [], enteredRules), listening: [] };
  const shared = [...inotifyCaps(options), ...(options.overlay ? [OVERLAY] : []), ...(hasCgroup ? [] : [handled('system_v', SYSTEM_V)])];
  const timers = listsTimers && !hasCgroup ? [handled('timer', TIMERS)] : [];
  // The first rule for a call decides: a move comes before the overlay's rule, and a change after the refusals.
  const moves = followsPaths || isWatchedWorker(options) ? [...MOVES, ...CREATIONS] : [];
  const changes = followsPaths ? CHANGES : [];
  const connections = options.isChecked === true && options.hasNetwork !== true ? CONNECTIONS : [];
  const main = [...ofMainCommand(options), ...connections, ...moves, ...shared, ...timers, ...refusals(mainRules), ...changes];
  // These paths may be on a file server that does not answer.
  const ignored = [
    ...(options.sharedFolders ?? []).map(({ name }) => `${SHARED_FOLDERS_PATH}/${name}`),
    ...(options.software ?? []).map(({ target }) => target),
  ];
  return {
    main: filterOf(arch, main),
    entered: filterOf(arch, shared, enteredRules),
    listening: listeningOf(arch, main, options, { work, ignored }),
  };
}

/** The filter for the sandbox grade `own`, which has no namespaces. `view` is null if the supervisor cannot get seccomp notifications. */
export function ownFilter(
  arch: FilteredArch,
  rules: readonly Rule[],
  options: TreeOptions,
  view: View | null,
): { readonly filter: string; readonly listening: Listening } {
  if (view === null) return { filter: filterOf(arch, [], rules), listening: [] };
  // Programs that cannot create a folder or a socket in /tmp often end without a message.
  const own = options.isWatched === true ? [...NEW_FOLDERS, handled('bind', { bind: [49, 200] }), handled('kill', KILL)] : [];
  const moves = options.isChecked === true || isWatchedWorker(options) ? [...MOVES, ...CREATIONS] : [];
  const changes = options.isChecked === true ? CHANGES : [];
  const all = [
    ...own,
    ...moves,
    ...ofMainCommand(options),
    ...inotifyCaps(options),
    handled('timer', TIMERS),
    ...refusals(rules),
    ...changes,
  ];
  return { filter: filterOf(arch, all), listening: listeningOf(arch, all, options, view) };
}
