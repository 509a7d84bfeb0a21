import { chmodSync, linkSync, lstatSync, mkdirSync, statSync, unlinkSync } from 'node:fs';
import { chmod, lchown, mkdir, mkdtemp, readdir, realpath, stat, writeFile } from 'node:fs/promises';
import { devNull } from 'node:os';
import path from 'node:path';

import { shareEventLoop } from '#runtime/files/small-files.ts';

import { supervisorText } from '../calls/supervisor-text.ts';
import {
  type Bind,
  bringsSystem,
  CHECKPOINT_PATH,
  type GENERATED_ETC,
  HOME_PATH,
  PROGRAM_PATH,
  type TreeCommand,
  type TreeFiles,
  type TreeOptions,
  type WorkerChannel,
  type WorkFile,
} from '../process-tree.ts';
import { fileProvider, linkOrCopy } from '../provided-files.ts';
import { removeSandboxFolder } from '../sandbox-folders.ts';
import { foldersAbove } from './environment-view.ts';
import type { HostAddresses } from './host-addresses.ts';
import type { JobPaths } from './job-paths.ts';
import { JOB_USER } from './job-user.ts';
import { localeMounts } from './locale-archive.ts';
import { writeMachineView } from './machine-view.ts';
import { planTrialRoot } from './trial-root.ts';
import { createMountPoint, planCapturedRoot, type RootFolders, type RootPlan, STAGE } from './user-root.ts';

/**
 * The folder of one sandbox on the agent's disk:
 *
 *   work        the working directory. An overlay is mounted over it, and keeps its own folders below it
 *   root        /tmp, and the user's writable folders of job-paths.ts, at their paths
 *   in          /corpgrid/in, read-only: the supervisor, and hard links to the files of the running command
 *   out         /corpgrid/out: a hard link to the file that is the command's stdout
 *   etc         the generated files of /etc
 *   machine     the generated files of /proc and /sys
 *   locales     the archive of locale-archive.ts
 *   stage       the parts of a user's root (user-root.ts)
 *
 * Mounts cannot be added to a running sandbox, which is why the files of a command reach it as hard links.
 */

/** Read once, so that a running agent keeps the version whose protocol it speaks when its files are updated. */
const SUPERVISOR = supervisorText(
  'bubblewrap/supervisor.pl',
  'bubblewrap/entered-commands.pl',
  'bubblewrap/overlay-calls.pl',
  'calls/trial.pl',
);
export const SUPERVISOR_PATH = '/corpgrid/in/supervisor.pl';

const etcOf = (
  addresses: HostAddresses | undefined,
  asksDns: boolean,
  { user = 'job', home = '/tmp' }: { readonly user?: string | undefined; readonly home?: string | undefined } = {},
): Readonly<Record<(typeof GENERATED_ETC)[number], string>> => ({
  passwd: `${user === 'root' ? '' : 'root:x:0:0::/:/bin/false\n'}${user}:x:${JOB_USER}:${JOB_USER}::${home}:/bin/sh\n`,
  group: `root:x:0:\njob:x:${JOB_USER}:\n`,
  hosts: `127.0.0.1 localhost job\n::1 localhost\n${addresses?.hostsFile ?? ''}`,
  'nsswitch.conf': `passwd: files\ngroup: files\nhosts: files${asksDns ? ' dns' : ''}\n`,
});

/** The files of a command, as the supervisor finds them. */
export interface HandedOver {
  readonly stdin: string;
  /** Empty for a pipe. */
  readonly stdout: string;
  sourceOf(file: WorkFile): string;
  /** Removes the links. */
  release(): Promise<void>;
}

export interface TreeFolder {
  readonly scratchFolders: readonly string[];
  /** Arguments for bubblewrap. */
  readonly mounts: readonly string[];
  /** The folders beside the working directory that the supervisor empties for each command. */
  readonly emptied: readonly string[];
  /** With `TreeOptions.root`: what must be mounted before its command runs. */
  readonly rootPlan: RootPlan | undefined;
  /** Where the supervisor finds a file of `TreeOptions.entries`. */
  sourceOf(file: WorkFile): string;
  handOver(command: TreeCommand): Promise<HandedOver>;
  readonly provide: WorkerChannel['provide'];
  readonly files: TreeFiles;
  remove(): Promise<void>;
}

export async function createTreeFolder(
  options: TreeOptions,
  paths: JobPaths,
  switchesUser: boolean,
  addresses?: HostAddresses,
): Promise<TreeFolder> {
  const root = await realpath(await mkdtemp(path.join(options.parentFolder, 'sandbox-')));
  try {
    return await populate(root, options, paths, switchesUser, addresses);
  } catch (error) {
    await removeSandboxFolder(root);
    throw error;
  }
}

function planRoot(options: TreeOptions, paths: JobPaths, folders: RootFolders): RootPlan | Promise<RootPlan> | undefined {
  const { root } = options;
  if (root === undefined) return undefined;
  return 'allows' in root.files ? planTrialRoot(root, root.files, folders) : planCapturedRoot(paths, root.files, folders, options);
}

/**
 * Creates these folders and the mount points in them below `root`, and returns the arguments that mount them. Each is a mount of its own,
 * because no command can rename a mount point. So the working directory stays at the path where work-overlay.pl mounts with privileges.
 */
function writableMounts(root: string, folders: readonly string[], { work, outer }: JobPaths): string[] {
  for (const folder of folders) mkdirSync(root + folder, { recursive: true });
  for (const mount of [{ option: '--bind', source: root, target: work }, ...outer])
    if (folders.includes(path.dirname(mount.target))) createMountPoint(mount, root + mount.target);
  return folders.flatMap((folder) => ['--bind', root + folder, folder]);
}

async function populate(
  root: string,
  options: TreeOptions,
  paths: JobPaths,
  switchesUser: boolean,
  addresses: HostAddresses | undefined,
): Promise<TreeFolder> {
  const { entries, overlay, program, binds = [], checkpointFolder, homeFolder, cores, memoryBytes, gpus, environment, isWatched } = options;
  const at = (...names: string[]): string => path.join(root, ...names);
  await Promise.all(['work', 'root', 'in', 'out', 'etc'].map((name) => mkdir(at(name))));
  for (const [place] of overlay ? [] : paths.clientPaths) await mkdir(at('work', place), { recursive: true });
  // Without a name server in this file, resolvers ask 127.0.0.1. Many images name another one.
  const hasResolver = (image: string): boolean =>
    lstatSync(path.join(image, 'etc/resolv.conf'), { throwIfNoEntry: false })?.isFile() === true;
  const isTrial = options.root !== undefined && 'allows' in options.root.files;
  // The supervisor of a checked command learns host names from their queries. Its trial must load the same libraries.
  const asksDns = options.hasNetwork === true ? addresses?.needsDns === true : options.isChecked === true || isTrial;
  const hidesResolver = asksDns && environment?.layout === 'root' && hasResolver(environment.folder);
  const { user } = options;
  const isWhole = options.root !== undefined && user === undefined;
  const etc = {
    ...etcOf(addresses, asksDns, isWhole ? options.root : { user: user?.user, home: homeFolder === undefined ? paths.home : HOME_PATH }),
    ...(hidesResolver && { 'resolv.conf': 'nameserver 127.0.0.1\n' }),
  };
  const generated = [['in/supervisor.pl', SUPERVISOR], ...Object.entries(etc).map(([name, text]) => [`etc/${name}`, text])] as [
    string,
    string,
  ][];
  await Promise.all(generated.map(([name, text]) => writeFile(at(name), text).then(() => chmod(at(name), 0o444))));
  await chmod(at('in'), 0o755);

  const layers = overlay ?? [...new Set(entries.flatMap((entry) => (entry.kind === 'file' ? entry.layer : [])))];
  const changes = overlay && at('work', 'upper');
  const rootPlan = await planRoot(options, paths, {
    stage: at('stage'),
    work: at('work'),
    etc: isWhole ? etc : {},
    owner: switchesUser ? JOB_USER : undefined,
  });
  const emptied = rootPlan ? [] : [...new Set(['/tmp', ...paths.folders.flatMap(({ target, isWritable }) => (isWritable ? target : []))])];
  const own = rootPlan
    ? ['--bind', at('stage'), STAGE, ...rootPlan.options]
    : [...writableMounts(at('root'), emptied, paths), '--bind', at('work'), paths.work];
  const outside = rootPlan ? at('stage/upper') : user && at('root');
  const files = {
    workdir: at('work'),
    seenAs: [paths.work, ...paths.workLinks, ...(options.root?.enteredPath === undefined ? [] : [options.root.enteredPath])],
    tmp: path.join(outside ?? at('root'), 'tmp'),
    outside,
    changes,
    movable: changes ?? at('work'),
  };
  const besideWork = [user || rootPlan ? at('root') : files.tmp, at('out'), checkpointFolder ?? [], homeFolder ?? []].flat();
  const writable = binds.filter(({ isWritable }) => isWritable).map(({ source }) => source);
  if (switchesUser) {
    for (const folder of [at('work'), ...besideWork]) await giveToJob(folder);
    // Their contents come from earlier commands of the same user.
    for (const folder of writable) await lchown(folder, JOB_USER, JOB_USER);
    for (const layer of layers) await letJobRead(layer);
  }

  const layerPath = (layer: string): string => `/corpgrid/layers/${layers.indexOf(layer)}`;
  const mounts = [
    // Bubblewrap would create these folders with the mode 700.
    ['--dir', '/corpgrid', '--dir', '/corpgrid/layers'],
    ...(rootPlan ? [] : paths.folders.map(({ target }) => ['--dir', target])),
    own,
    ...paths.outer.map(({ words }) => words),
    // work-overlay.pl mounts the folders of an overlay.
    ...paths.clientPaths.map(([place, target]) => [
      ...[...foldersAbove(target), target].flatMap((folder) => ['--dir', folder]),
      ...(overlay ? [] : ['--bind', at('work', place), target]),
    ]),
    ...paths.workLinks.map((target) => ['--symlink', paths.work, target]),
    ...paths.topLinks.map(([location, target]) => ['--symlink', target, location]),
    ...(isWhole ? [] : Object.keys(etc).map((name) => ['--ro-bind', at('etc', name), `/etc/${name}`])),
    ['--ro-bind', at('in'), '/corpgrid/in', '--bind', at('out'), '/corpgrid/out'],
    writeMachineView(at('machine'), { cores, memoryBytes }, gpus !== undefined),
    isWatched === true && !bringsSystem(options) ? await localeMounts(at('locales')) : [],
    ...layers.map((layer) => ['--ro-bind', layer, layerPath(layer)]),
    ...binds.map(bindOptions),
    program === undefined ? [] : ['--ro-bind', program, PROGRAM_PATH],
    checkpointFolder === undefined ? [] : ['--bind', checkpointFolder, CHECKPOINT_PATH],
    homeFolder === undefined ? [] : ['--bind', homeFolder, HOME_PATH],
  ].flat();

  const provide = fileProvider(at('in'), async (source, target) => {
    await linkOrCopy(source, target);
    if (switchesUser) makeReadable(target);
  });

  return {
    provide: (given) => provide(given).then(() => '/corpgrid/in'),
    scratchFolders: [...besideWork, files.changes ?? files.workdir, ...writable, ...(rootPlan === undefined ? [] : [at('stage/upper')])],
    files,
    mounts,
    emptied: rootPlan ? [] : [...emptied, '/dev/shm'],
    rootPlan,
    sourceOf: (file) => `${layerPath(file.layer)}/${file.path}`,
    async handOver({ stdinPath, stdoutPath, entries: own }) {
      // Synchronous, because the slot is idle meanwhile.
      const hasInput = stdinPath !== devNull && statSync(stdinPath).size > 0;
      const names = new Map(own.filter((entry) => 'layer' in entry).map((file, n) => [file, String(n)]));
      const sources = new Map([...names].map(([file, name]) => [name, path.join(file.layer, file.source ?? file.path)]));
      if (hasInput) sources.set('stdin', stdinPath);
      for (const [name, source] of sources) {
        await linkOrCopy(source, at('in', name));
        if (switchesUser) makeReadable(at('in', name));
      }
      if (stdoutPath !== undefined) linkSync(stdoutPath, at('out', 'stdout'));
      if (switchesUser && stdoutPath !== undefined) chmodSync(stdoutPath, 0o666);
      return {
        stdin: hasInput ? '/corpgrid/in/stdin' : '/dev/null',
        stdout: stdoutPath === undefined ? '' : '/corpgrid/out/stdout',
        sourceOf: (file) => `/corpgrid/in/${names.get(file)}`,
        async release() {
          for (const name of sources.keys()) await shareEventLoop().then(() => unlinkSync(at('in', name)));
        },
      };
    },
    remove: () => removeSandboxFolder(root),
  };
}

function makeReadable(file: string): void {
  const { uid, mode } = statSync(file);
  // An overlay shows the mode of a file that the job's user owns.
  if (uid !== JOB_USER) chmodSync(file, (mode & 0o100) === 0 ? 0o644 : 0o755);
}

async function giveToJob(folder: string): Promise<void> {
  await lchown(folder, JOB_USER, JOB_USER);
  // A recursive `readdir` would follow the links of a home folder.
  for (const entry of await readdir(folder, { withFileTypes: true })) {
    const location = path.join(folder, entry.name);
    await (entry.isDirectory() ? giveToJob(location) : lchown(location, JOB_USER, JOB_USER));
  }
}

/** Undoes a strict umask of the agent. The layer's own folder comes last, so its mode shows whether the rest is done. */
async function letJobRead(layer: string): Promise<void> {
  if (((await stat(layer)).mode & 0o005) === 0o005) return;
  for (const entry of await readdir(layer, { recursive: true, withFileTypes: true })) {
    const location = path.join(entry.parentPath, entry.name);
    if (!entry.isSymbolicLink()) await shareEventLoop().then(() => makeReadable(location));
  }
  await chmod(layer, 0o755);
}

function bindOptions({ source, target, isWritable }: Bind): string[] {
  const above = foldersAbove(target).flatMap((folder) => ['--dir', folder]);
  return [...above, isWritable === true ? '--bind' : '--ro-bind', source, target];
}
