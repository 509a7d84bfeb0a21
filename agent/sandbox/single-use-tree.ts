import type { ChildProcess } from 'node:child_process';
import { existsSync, lstatSync, utimesSync } from 'node:fs';
import { chmod, lutimes, mkdir, mkdtemp, realpath, symlink, utimes } from 'node:fs/promises';
import path from 'node:path';
import type { Duplex, Readable } from 'node:stream';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';

import type { LogStream } from '#contract/agent/attempt-report.ts';
import { MIB } from '#contract/primitives.ts';
import { windowsNamesProblem } from '#runtime/files/windows-names.ts';
import { cloneFile } from '#runtime/os/clone-file.ts';

import { openLoopbackProxy } from './loopback-proxy.ts';
import {
  type CommandEnd,
  type OuterTree,
  type ProcessTree,
  secondsOf,
  type TreeCommand,
  type TreeOptions,
  type WorkEntry,
  type WorkerChannel,
} from './process-tree.ts';
import { fileProvider } from './provided-files.ts';
import { removeSandboxFolder } from './sandbox-folders.ts';

/**
 * A process tree for systems without mounts. Its command sees the real paths of a new folder, and the sandbox grants access to them. It
 * runs one command, so nothing has to be reset.
 */

/** Real paths. The command may write to `work`, `tmp` and `checkpoint`, and not to `root`, which contains the first two. */
export interface TreeFolders {
  readonly root: string;
  readonly work: string;
  readonly tmp: string;
  readonly checkpoint: string | undefined;
}

export interface RunningCommand extends Pick<
  ProcessTree,
  'sample' | 'activity' | 'openFiles' | 'signalHandlers' | 'setLowestPriority' | 'isFrozen' | 'kill' | 'peek'
> {
  /** Resolves when no process is left and all output is delivered. Never rejects. */
  readonly ended: Promise<CommandEnd>;
  /** With `TreeOptions.hasChannel`, if the command could be started. */
  readonly pipes?: Pick<WorkerChannel, 'requests' | 'replies'> | undefined;
  setFrozen(isFrozen: boolean): void;
  /** Resolves when `TreeCommand.observed` has the record so far. */
  drainRecord?(): Promise<void>;
}

/** What a command must be able to use, besides the system's software. */
export interface Grants {
  readonly reads: readonly string[];
  /** The sandbox's own folders, and the folders of a build. */
  readonly writes: readonly string[];
  /** The port of its proxy on 127.0.0.1. */
  readonly port?: number | undefined;
  /** To be called before the command starts, by a sandbox that has changed the attributes of its inputs. */
  readonly markReady: () => void;
}

export interface TreeSystem {
  /** Creates a file of `WorkerChannel.provide`. */
  readonly provideFile: (source: string, target: string) => Promise<void>;
  environment(folders: TreeFolders): Record<string, string>;
  start(folders: TreeFolders, command: TreeCommand, grants: Grants): Promise<RunningCommand>;
}

/** What the sandboxes keep in `root`. No input above the working directory (`OuterTree`) may have one of these names. */
const OWN_NAMES = ['work', 'tmp', 'in', 'bin', 'start.sh', 'unreadable', 'package.json', 'node_modules'];

/** The longest time for which Linux gives files the same change time. */
const CLOCK_TICK_MS = 10;

const CLOSED: CommandEnd = { kind: 'lost', reason: 'it was closed', exceeded: null };

export async function openSingleUseTree(system: TreeSystem, options: TreeOptions): Promise<ProcessTree> {
  if (options.program !== undefined) throw new Error('modules of the kind process run only on Linux');
  const checkpoint = options.checkpointFolder === undefined ? undefined : await realpath(options.checkpointFolder);
  const root = await realpath(await mkdtemp(path.join(options.parentFolder, 'sandbox-')));
  const folders = { root, work: path.join(root, 'work'), tmp: path.join(root, 'tmp'), checkpoint };
  const given = path.join(root, 'in');
  const readable = options.hasChannel === true ? [given] : [];
  try {
    for (const folder of [folders.work, folders.tmp, ...readable]) await mkdir(folder);
  } catch (error) {
    await removeSandboxFolder(root);
    throw error;
  }
  const writes = [folders.work, folders.tmp, ...(checkpoint === undefined ? [] : [checkpoint])];
  for (const { source, isWritable } of options.binds ?? []) (isWritable === true ? writes : readable).push(source);
  const outer = placeable(options.outer ?? []);
  readable.push(...outer.map(({ relative }) => path.join(folders.work, relative)));
  let running: RunningCommand | undefined;
  let finished: Promise<unknown> = Promise.resolve();
  let isKilled = false;
  let readyMs: number | undefined;
  const provide = fileProvider(given, system.provideFile);

  function markReady(): void {
    const { atime, mtime } = lstatSync(root);
    utimesSync(root, atime, mtime);
    readyMs = lstatSync(root).ctimeMs;
  }

  async function run(command: TreeCommand): Promise<CommandEnd> {
    // A command's own entry replaces a shared one at the same path.
    const entries = new Map([...options.entries, ...command.entries].map((entry) => [entry.path, entry]));
    for (const { place, relative, entries: below } of outer) {
      await mkdir(path.join(folders.work, relative, '..'), { recursive: true });
      for (const entry of below) entries.set(relative + entry.path.slice(place.length), entry);
    }
    for (const [name, entry] of entries) {
      if (isKilled) return CLOSED;
      await create(path.join(folders.work, name), entry);
    }
    // Creating an entry changes the time of its folder. APFS records an access only if the last one was before the modification.
    for (const [name, { kind, time }] of entries)
      await (kind === 'link' ? lutimes : utimes)(path.join(folders.work, name), Math.max(0, secondsOf(time) - 1), secondsOf(time));
    const isLarge = (name: string): boolean => lstatSync(path.join(folders.work, name)).size > MIB;
    // The agent reads the files of the last tick again, to see whether the command has changed them.
    if ([...entries.keys()].some(isLarge)) await new Promise<void>((resolve) => options.scheduler.after(CLOCK_TICK_MS, resolve));
    markReady();
    // The system libraries of macOS exist only in dyld's cache.
    const reads = [...readable, ...(options.reads ?? []), ...(options.gpus?.libraries ?? [])].filter((file) => existsSync(file));
    const proxy = command.proxy && (await openLoopbackProxy(command.proxy, command.env));
    try {
      running = await system.start(
        folders,
        { ...command, env: proxy?.env ?? command.env },
        { reads, writes, port: proxy?.port, markReady },
      );
      if (isKilled) running.kill();
      return await running.ended;
    } finally {
      proxy?.close();
    }
  }

  function kill(): void {
    isKilled = true;
    running?.kill();
  }

  return {
    scratchFolders: writes,
    unplaced: (options.outer ?? []).filter((tree) => !outer.includes(tree)),
    environment: system.environment(folders),
    places: options.environment && { work: folders.work, environment: options.environment.folder },
    checkpointPath: checkpoint ?? '',
    isReusable: false,
    get channel() {
      // Output that was written before a reply is readable by then, and is relayed within two iterations of the event loop.
      async function drainOutput(): Promise<void> {
        await running?.drainRecord?.();
        await yieldToEventLoop().then(() => yieldToEventLoop());
      }
      return (
        running?.pipes && {
          ...running.pipes,
          provide: (files: ReadonlyMap<string, string>) => provide(files).then(() => given),
          drainOutput,
        }
      );
    },
    run(command) {
      const end = run(command);
      finished = end.catch(() => undefined);
      return end;
    },
    files: () => ({ workdir: folders.work, tmp: folders.tmp, others: checkpoint === undefined ? [] : [checkpoint], readyMs }),
    sample: async (withCpu) => running?.sample(withCpu) ?? { memoryBytes: 0, exceeded: null },
    activity: async () => running?.activity() ?? { isRunning: false },
    openFiles: async () => running?.openFiles() ?? [],
    signalHandlers: async (signal) => running?.signalHandlers(signal) ?? 0,
    setLowestPriority: (isLowest) => running?.setLowestPriority?.(isLowest),
    peek: () => running?.peek?.(),
    freeze: () => running?.setFrozen(true),
    isFrozen: async () => running?.isFrozen() ?? false,
    thaw: () => running?.setFrozen(false),
    kill,
    async close() {
      kill();
      await finished;
      await removeSandboxFolder(root);
    },
  };
}

/**
 * Only the parent of `work` belongs to the sandbox. The agent itself writes there, so a path must mean the same on every file system, and
 * must lead neither into the sandbox's own folders nor through a link.
 */
function placeable(trees: readonly OuterTree[]): OuterTree[] {
  const taken = OWN_NAMES.map((name) => `../${name}/`);
  return trees.filter(({ relative, entries }) => {
    const name = `${relative.toLowerCase()}/`;
    const isFree = !taken.some((other) => name.startsWith(other) || other.startsWith(name));
    taken.push(name);
    const isPlain = /^\.\.(\/[\w .,+()-]*[\w)])+$/.test(relative) && windowsNamesProblem([relative.slice(3)]) === null;
    return isFree && isPlain && entries.every(({ kind }) => kind !== 'link');
  });
}

async function create(target: string, entry: WorkEntry): Promise<void> {
  if (entry.kind === 'folder') return mkdir(target).then(() => chmod(target, entry.mode));
  if (entry.kind === 'link') return symlink(entry.target, target);
  await cloneFile(path.join(entry.layer, entry.path), target);
  await chmod(target, entry.mode);
}

/** @param first the child's descriptor for requests. That for replies is the next one */
export function workerPipes(child: ChildProcess, first: number): NonNullable<RunningCommand['pipes']> {
  const pipeAt = (descriptor: number): Duplex => (child.stdio.at(descriptor) as Duplex).on('error', () => undefined);
  // The child's `close` waits for the end of each pipe, which only a reader sees.
  return { requests: pipeAt(first).resume(), replies: pipeAt(first + 1) };
}

/** Passes a stream of the command on until it ends or is destroyed. */
export async function relayOutput(command: Pick<TreeCommand, 'output'>, name: LogStream, stream: Readable | null): Promise<void> {
  try {
    for await (const chunk of stream ?? []) await command.output(name, chunk as Buffer);
  } catch {
    // The stream was destroyed.
  }
}
