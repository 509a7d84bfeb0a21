import { execFile } from 'node:child_process';
import {
  chmodSync,
  constants,
  existsSync,
  lchownSync,
  lutimesSync,
  mkdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { chmod, copyFile, mkdir } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { RESERVED_PATH } from '#contract/environments/capture.ts';
import { shareEventLoop } from '#runtime/files/small-files.ts';

import { type CapturedFiles, secondsOf, type TreeOptions, type WorkEntry } from '../process-tree.ts';
import { foldersAbove } from './environment-view.ts';
import { type JobPaths, SYSTEM_FOLDER } from './job-paths.ts';
import type { Mount } from './mount-points.ts';

/**
 * The root of a sandbox in which commands see their user's paths (decision 0113). Bubblewrap mounts the parts below `STAGE` and creates
 * empty top-level folders. mount-steps.pl then puts the parts in place, so the supervisor starts without any file of the job.
 */

const SCRIPT = readFileSync(new URL('mount-steps.pl', import.meta.url), 'utf8');

export const STAGE = '/corpgrid/stage';

export interface MountStep {
  readonly type: 'overlay' | 'bind' | 'tmpfs';
  readonly source?: string;
  readonly target: string;
  readonly options?: string;
  /** If the mount fails, an empty folder covers the target. */
  readonly mayHide?: boolean;
}

export interface RootPlan {
  /** Arguments for bubblewrap. */
  readonly options: readonly string[];
  readonly steps: readonly MountStep[];
}

/** The folders of one sandbox on the agent's disk. */
export interface RootFolders {
  /** Mounted at `STAGE`. What commands write outside their working directory goes to its `upper`. */
  readonly stage: string;
  readonly work: string;
  /** The generated files of /etc, by their names. */
  readonly etc: Readonly<Record<string, string>>;
  /** The user who must own what commands may change. Undefined: the agent's. */
  readonly owner: number | undefined;
}

/** The arguments are paths below `STAGE`. Without `volatile`, the unmount would flush the whole disk. */
export function overlayOptions(lower: readonly string[], upper: string, state: string): string {
  const folders = lower.toReversed().map((folder) => folder.replaceAll(/[\\:,]/g, '\\$&'));
  return `userxattr,volatile,lowerdir=${folders.join(':')},upperdir=${STAGE}/${upper},workdir=${STAGE}/${state}`;
}

/** Creates what a mount needs at `location`. A file is empty. It and a link have the default time, which tells them from those that a command wrote. */
export function createMountPoint({ option, source }: Omit<Mount, 'words'>, location: string): void {
  if (option === '--symlink') symlinkSync(source, location);
  else if (statSync(source).isDirectory()) return mkdirSync(location);
  else writeFileSync(location, '', { flag: 'wx' });
  lutimesSync(location, secondsOf(), secondsOf());
}

/**
 * The captured files, under an overlay or as copies. The sandbox's own entries come first, and hide those of the job. So every mount
 * point is a folder that no link leads to. A plain job keeps the system folders. The sandbox's other mounts are repeated among the files.
 */
export async function planCapturedRoot(
  paths: JobPaths,
  { folders: layers, entries, isCopied }: CapturedFiles,
  { stage, work, etc, owner }: RootFolders,
  { gpus, user }: TreeOptions,
): Promise<RootPlan> {
  const upper = path.join(stage, 'upper');
  const own = new Set<string>();
  async function create(name: string, make: (location: string) => unknown): Promise<void> {
    if (own.has(name)) return;
    await shareEventLoop();
    await make(upper + name);
    if (owner !== undefined) lchownSync(upper + name, owner, owner);
    own.add(name);
  }
  const createFolder = (name: string, mode = 0o755): Promise<void> =>
    create(name, (at) => {
      mkdirSync(at);
      chmodSync(at, name === '/tmp' ? 0o1777 : mode);
    });

  const driverStore = user === undefined ? gpus?.driverStore : undefined;
  const binds = [[work, paths.work], ...(driverStore === undefined ? [] : [[driverStore, driverStore]])] as [string, string][];
  const lower = layers.map((_, n) => `lower-${n}`);
  for (const name of ['state', 'merged', ...lower, ...binds.keys()]) await mkdir(path.join(stage, String(name)), { recursive: true });
  for (const name of ['', '/tmp', '/etc', ...binds.flatMap(([, target]) => [...foldersAbove(target), target])]) await createFolder(name);
  for (const [name, text] of Object.entries(etc))
    await create(`/etc/${name}`, (at) => {
      writeFileSync(at, text);
      chmodSync(at, 0o644);
    });
  const others = [...paths.others, ...paths.outer];
  for (const { target } of others) for (const name of foldersAbove(target)) await createFolder(name);
  const repeated = others.filter(
    ({ option, source, target }) => target.lastIndexOf('/') > 0 && (option === '--symlink' || existsSync(source)),
  );
  for (const mount of repeated) await create(mount.target, (at) => createMountPoint(mount, at));
  for (const name of paths.topFolders) await createFolder(name);
  const toHome = paths.folders.flatMap(({ target }) => [...foldersAbove(target), target]);
  // The job may have a link on the way to its home folder, and its files where that leads.
  if (user !== undefined && toHome.every((name) => own.has(name) || (entries.get(name.slice(1))?.kind ?? 'folder') === 'folder'))
    for (const name of toHome) await createFolder(name);

  const isFree = (name: string): boolean =>
    !(user === undefined ? RESERVED_PATH : SYSTEM_FOLDER).test(name) && !others.some(({ target }) => target === name);
  const tops = [...entries.values()].filter((entry) => !entry.path.includes('/') && entry.kind !== 'file' && !own.has(`/${entry.path}`));
  const links = tops.flatMap((entry) => (entry.kind === 'link' && isFree(`/${entry.path}`) ? entry : []));
  const folders = [...own, ...tops.flatMap((entry) => (entry.kind === 'folder' ? `/${entry.path}` : []))].filter(
    (name) => name.lastIndexOf('/') === 0 && isFree(name),
  );
  const isReplaced = (name: string): boolean => name.startsWith('etc/') && Object.hasOwn(etc, name.split('/', 2)[1] ?? '');
  // A file set has no entry below a file or a link.
  for (const name of isCopied ? entries.keys() : []) {
    const entry = isReplaced(name) ? undefined : entries.get(name);
    if (entry !== undefined)
      await (entry.kind === 'folder' ? createFolder(`/${name}`, entry.mode) : create(`/${name}`, (at) => copyEntry(entry, at)));
  }
  for (const name of own) {
    const time = isReplaced(name.slice(1)) ? undefined : entries.get(name.slice(1))?.time;
    await shareEventLoop();
    lutimesSync(upper + name, secondsOf(time), secondsOf(time));
  }

  const merged = `${STAGE}/${isCopied ? 'upper' : 'merged'}`;
  return {
    options: [
      ...layers.map((folder, n) => ['--ro-bind', folder, `${STAGE}/${lower[n]}`]),
      ...binds.map(([source], n) => [n === 0 ? '--bind' : '--ro-bind', source, `${STAGE}/${n}`]),
      ...folders.map((name) => ['--dir', name]),
      ...links.map(({ path: name, target }) => ['--symlink', target, `/${name}`]),
    ].flat(),
    steps: [
      ...(isCopied
        ? []
        : [
            {
              type: 'overlay',
              target: merged,
              options: overlayOptions(
                lower.map((name) => `${STAGE}/${name}`),
                'upper',
                'state',
              ),
            } as const,
          ]),
      ...binds.map(([, target], n): MountStep => ({ type: 'bind', source: `${STAGE}/${n}`, target: merged + target })),
      ...repeated.flatMap(({ option, target }): MountStep[] =>
        option === '--symlink' ? [] : [{ type: 'bind', source: target, target: merged + target }],
      ),
      ...folders.map((target): MountStep => ({ type: 'bind', source: merged + target, target })),
    ],
  };
}

async function copyEntry(entry: Exclude<WorkEntry, { kind: 'folder' }>, target: string): Promise<void> {
  if (entry.kind === 'link') return symlinkSync(entry.target, target);
  await copyFile(path.join(entry.layer, entry.path), target, constants.COPYFILE_EXCL | constants.COPYFILE_FICLONE);
  await chmod(target, entry.mode);
}

/** Makes the mounts in the sandbox of the process `pid`, and then hides `STAGE`. Resolves to null or the problem. */
export async function mountRoot(
  [perl = '', ...args]: readonly string[],
  arch: string,
  pid: number,
  plan: RootPlan,
): Promise<string | null> {
  const steps: MountStep[] = [...plan.steps, { type: 'tmpfs', target: STAGE }];
  const fields = steps.flatMap(({ type, source = 'none', target, options = '', mayHide = false }) => [
    type,
    source,
    target,
    options,
    Number(mayHide),
  ]);
  const running = promisify(execFile)(perl, [...args, '-e', 'eval $ENV{SCRIPT} or die $@'], {
    env: { SCRIPT, PLAN: `${arch} ${pid}` },
    cwd: '/',
  });
  running.child.stdin?.on('error', () => undefined).end(fields.map((field) => `${field}\0`).join(''));
  return running.then(
    () => null,
    (error: Error & { readonly stderr?: string }) => error.stderr?.trim() || error.message,
  );
}
