import { chmod } from 'node:fs/promises';
import { availableParallelism } from 'node:os';

import type { CapturedFiles, GpuAccess, ProcessTree, TreeOptions } from '#agent/sandbox/process-tree.ts';
import { PublicSettings } from '#agent/sandbox/public-settings.ts';
import type { Sandbox } from '#agent/sandbox/sandbox.ts';
import { type ClientPath, clientPathsIn } from '#contract/data/client-paths.ts';
import { outerInputsIn } from '#contract/data/outer-inputs.ts';
import { hasRoot, localViewIn } from '#contract/environments/capture.ts';
import { MIB } from '#contract/primitives.ts';
import type { Cancellable } from '#runtime/actor/host.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import type { DriverContext, Layer, PreparedAttempt } from '../driver.ts';
import { type CapturedLayers, splitCaptured } from './captured-layers.ts';
import { LinkLayers } from './link-layers.ts';
import { fitLinkedInputs, type LinkedInputs, plansOfLinkedInputs } from './linked-inputs.ts';
import { settingsBind } from './machine-differences.ts';
import { followOomKills, type OomKills } from './oom-kills.ts';
import type { ProgramLimits } from './program-limits.ts';
import { outerTreesOf } from './outer-inputs.ts';
import { pythonBinds, pythonLayersOf } from './python-mounts.ts';
import { prepareOverlay } from './overlay-layers.ts';
import { canAdd, planLayers, prefersCopies, type WorkPlan } from './working-directory.ts';
import { CopyRoom } from './copy-room.ts';

/** Keeps the sandbox of a finished attempt for the next attempt of the same job, which then costs a fork instead of a new sandbox. */

const IDLE_MS = 3000;
/** Enough for two jobs that take turns on every slot. Many short jobs would otherwise leave one sandbox each. */
const MAX_IDLE_SANDBOXES = Math.max(8, 2 * availableParallelism());

export interface SandboxNeeds
  extends Pick<DriverContext, 'isOverDiskLimit'>, Pick<Sandbox, 'own'>, Pick<TreeOptions, 'isChecked' | 'tops'> {
  readonly request: PreparedAttempt;
  readonly limits: ProgramLimits;
  readonly gpus: GpuAccess | undefined;
  readonly checkpointFolder: string | undefined;
  readonly isGpuBusy?: () => Promise<boolean>;
}

/** A sandbox for one attempt. */
export interface BorrowedSandbox {
  readonly tree: ProcessTree;
  /** The entries that the sandbox has in every working directory, and those that this attempt adds. */
  readonly shared: WorkPlan;
  readonly own: WorkPlan;
  /** For every job with a local view. The stand-ins are among the `shared` entries. */
  readonly captured?: CapturedLayers;
  /** Present if the `own` entries have the shard's links, instead of copies in their place. */
  readonly linked?: LinkedInputs;
  /** The captured files that the sandbox has copied into its scratch folders. */
  readonly copiedRoot?: WorkPlan;
  /** An earlier attempt has used the sandbox. */
  readonly isWarm: boolean;
  /** Null under a cgroup, where the machine's OOM killer takes the whole sandbox. */
  readonly oomKills: OomKills | null;
  /** To be called when the program has started, and its inputs are therefore on the disk. */
  readonly copied: (() => void) | undefined;
  release(how: 'keep' | 'close'): Promise<void>;
}

export interface SandboxPool {
  /** @throws if no sandbox can be started */
  acquire(needs: SandboxNeeds, mayBeWarm: boolean): Promise<BorrowedSandbox>;
  /** Closes the idle sandboxes. */
  closeIdle(): Promise<void>;
  close(): Promise<void>;
}

interface OpenSandbox extends Pick<BorrowedSandbox, 'copied'> {
  readonly tree: ProcessTree;
  readonly shared: WorkPlan;
  /** Attempts with the same key may reuse the sandbox. Null: it is not reused. */
  readonly key: string | null;
  readonly oomKills: OomKills | null;
}

/** @param links the folder of the layer of links, which only an overlay needs */
function filesOf({ layers, plan }: CapturedLayers, links: string | undefined): CapturedFiles {
  const folders = [
    ...layers.flatMap(({ folder, entries }) => (entries.length === 0 ? [] : folder)),
    ...(links === undefined ? [] : [links]),
  ];
  return { folders, entries: plan.entries, isCopied: links === undefined };
}

/** Starts new sandboxes with their inputs, as an overlay where that is possible and pays. */
function createOpener(
  { host: { scheduler }, sandbox, trialFolder, onCopying, settingsFolder, listSoftware }: DriverContext,
  room: CopyRoom,
) {
  const settings = settingsFolder === undefined || process.platform !== 'linux' ? undefined : new PublicSettings(settingsFolder);
  let lastProblem: string | null | undefined;

  async function hasOverlays(): Promise<boolean> {
    const problem = await sandbox.overlays?.problemIn(trialFolder);
    if (typeof problem === 'string' && problem !== lastProblem) onCopying?.(problem);
    lastProblem = problem;
    return problem === null;
  }

  async function open(
    { request, limits, gpus, checkpointFolder, isChecked, tops }: SandboxNeeds,
    layers: readonly Layer[],
    shared: WorkPlan,
    key: string | null,
    root?: TreeOptions['root'],
  ): Promise<OpenSandbox> {
    const program = request.process?.argv === undefined ? request.modulePath : undefined;
    // The program was downloaded without the execute permission. Its folder is private.
    if (program !== undefined) await chmod(program, 0o555);
    const overlay =
      !prefersCopies(shared, request.process) && (await hasOverlays()) ? await prepareOverlay(layers, sandbox.overlays?.owner) : undefined;
    const entries = overlay === undefined ? [...shared.entries.values()] : [];
    const view = localViewIn(request.process?.env);
    const user = view?.scope === 'user' && request.process?.trial === undefined ? view : undefined;
    // Only builds have binds. What they make must also work on other machines.
    const seesMachine = request.process?.binds === undefined && (root === undefined || user !== undefined);
    const outer = request.process && outerTreesOf(request.process);
    if (sandbox.overlays !== undefined) for (const { layer } of outer ?? []) await prepareOverlay([layer], sandbox.overlays.owner);
    const bind = request.process && settingsBind(request.process);
    if (bind !== undefined) await prepareOverlay([bind.layer], undefined);
    const python = pythonLayersOf(request.process, sandbox.bindsInPlace !== true);
    await prepareOverlay(python, sandbox.overlays?.owner);
    const tree = await sandbox.openTree({
      scheduler,
      parentFolder: trialFolder,
      ...boundsOf(request, limits),
      ...optionsOf(request),
      ...(bind && (sandbox.bindsInPlace === true ? { reads: [bind.source] } : { binds: [bind] })),
      ...(python.length > 0 && { binds: pythonBinds(python, request.process?.environment).concat(bind ?? []) }),
      ...(seesMachine && { software: await listSoftware?.(), settings: await settings?.current() }),
      entries,
      overlay,
      outer,
      tops,
      clientPaths: view === undefined ? clientPathsOf(request, shared) : [],
      program,
      checkpointFolder,
      gpus,
      isChecked,
      user,
      root,
    });
    const reserved = overlay ? undefined : room.reserve(shared);
    const copied = await reserved?.catch((error: unknown) => tree.close().then(() => Promise.reject(error)));
    return { tree, shared, key, copied, oomKills: sandbox.grade === 'strong' ? null : followOomKills() };
  }

  return { hasOverlays, open };
}

export function createSandboxPool(context: DriverContext): SandboxPool {
  const { host, sandbox, trialFolder } = context;
  const idle = new Map<OpenSandbox, Cancellable>();
  const closing = new Set<Promise<void>>();
  const room = new CopyRoom(trialFolder);
  const { hasOverlays, open } = createOpener(context, room);
  const linkLayers = new LinkLayers(trialFolder, sandbox.overlays?.owner);
  /** A machine may have more slots than cores. Its shards then end in waves, which must not close the sandboxes of the next wave. */
  let maxIdle = MAX_IDLE_SANDBOXES;
  const lent = new Set<OpenSandbox>();
  let isClosed = false;

  function removeFromIdle(opened: OpenSandbox): void {
    idle.get(opened)?.cancel();
    idle.delete(opened);
  }

  function close(opened: OpenSandbox): Promise<void> {
    removeFromIdle(opened);
    const done = opened.tree.close().finally(() => closing.delete(done));
    closing.add(done);
    return done;
  }

  async function closeIdle(): Promise<void> {
    for (const opened of idle.keys()) void close(opened);
    await Promise.all(closing);
  }

  function lend(opened: OpenSandbox, own: WorkPlan, isWarm: boolean): BorrowedSandbox {
    const { tree, shared, key, oomKills, copied } = opened;
    if (!isWarm && lent.size + idle.size === 0) maxIdle = MAX_IDLE_SANDBOXES;
    maxIdle = Math.max(maxIdle, lent.add(opened).size);
    return {
      tree,
      shared,
      own,
      isWarm,
      oomKills,
      copied,
      async release(how) {
        lent.delete(opened);
        copied?.();
        if (how === 'close' || isClosed || key === null || !tree.isReusable) return close(opened);
        const timer = host.scheduler.after(IDLE_MS, () => void close(opened));
        idle.set(opened, timer);
        evictOldest(idle, maxIdle, close);
      },
    };
  }

  async function lendRooted(needs: SandboxNeeds, captured: CapturedLayers): Promise<BorrowedSandbox> {
    const { view, bundle, work, links, plan } = captured;
    const isCopied = !(await hasOverlays());
    if (!isCopied) await prepareOverlay([bundle], sandbox.overlays?.owner);
    const copied = isCopied ? await room.reserve(plan) : undefined;
    const linkLayer = isCopied ? undefined : await linkLayers.acquire(captured);
    try {
      const root = { ...view, files: filesOf(captured, linkLayer?.folder) };
      const borrowed = lend(await open(needs, work, planLayers(work), null, root).finally(copied), planLayers([links]), false);
      const release: BorrowedSandbox['release'] = (how) => borrowed.release(how).finally(() => linkLayer?.release());
      return { ...borrowed, release, ...(isCopied && { copiedRoot: plan }) };
    } catch (error) {
      linkLayer?.release();
      throw error;
    }
  }

  /** @param links they are no files on the disk, so each command gets them with its own entries */
  async function lendReusable(
    needs: SandboxNeeds,
    layers: readonly Layer[],
    links: readonly Layer[],
    mayBeWarm: boolean,
  ): Promise<BorrowedSandbox> {
    const own = planLayers([...layers.filter(({ isOwn }) => isOwn), ...links]);
    const ownComeLast = layers.every(({ isOwn }, n) => isOwn || layers[n - 1]?.isOwn !== true);
    const common = layers.filter(({ isOwn }) => !isOwn);
    const key = keyOf(needs);
    const findWarm = (): OpenSandbox | undefined => [...idle.keys()].findLast((each) => each.key === key && each.tree.isReusable);
    const shared = findWarm()?.shared ?? planLayers(common);
    if (!canAdd(own, shared, ownComeLast)) return lend(await open(needs, layers, planLayers(layers), null), planLayers(links), false);
    // Another job may have changed the times of the files that an idle sandbox has mounted, so they are set again.
    const hasOuterInputs = findWarm() !== undefined && outerInputsIn(needs.request.process?.env ?? {}).length > 0;
    if (hasOuterInputs || findWarm()?.tree.files().changes !== undefined) await prepareOverlay(common, sandbox.overlays?.owner);
    const warm = mayBeWarm ? findWarm() : undefined;
    if (warm === undefined) return lend(await open(needs, common, shared, key), own, false);
    removeFromIdle(warm);
    return lend(warm, own, true);
  }

  async function lendWithView(needs: SandboxNeeds, captured: CapturedLayers, mayBeWarm: boolean): Promise<BorrowedSandbox> {
    return hasRoot(captured.view) ? lendRooted(needs, captured) : lendReusable(needs, captured.work, [captured.links], mayBeWarm);
  }

  /** Undefined if the shard has no links, or must have copies in their place. */
  async function lendLinked(needs: SandboxNeeds, captured: CapturedLayers, mayBeWarm: boolean): Promise<BorrowedSandbox | undefined> {
    const { links, worker } = needs.request.process ?? {};
    if (links === undefined || worker !== undefined || !sandbox.layouts?.includes('root')) return undefined;
    const work = captured.work.filter(({ isOwn }) => !isOwn);
    for (const linked of plansOfLinkedInputs(captured, links))
      // Most shards of a job have the same tops, and can share a sandbox. A top with the machine's software, such as /opt, is read-only.
      for (const tops of [linked.tops, [...linked.tops, ...linked.outerFolders]]) {
        const borrowed = await lendWithView({ ...needs, tops }, { ...captured, work }, mayBeWarm);
        const fitted = fitLinkedInputs(borrowed, linked, captured.view.workdir);
        if (fitted !== undefined) return { ...borrowed, ...fitted };
        await borrowed.release('keep');
      }
    return undefined;
  }

  return {
    async acquire(given, mayBeWarm) {
      const { layers = [], env, trial, record, session } = given.request.process ?? {};
      const view = localViewIn(env);
      if (view === undefined) return lendReusable(given, layers, [], mayBeWarm);
      if (trial !== undefined)
        return lend(await open(given, [], planLayers([]), null, { ...view, files: trial }), planLayers(layers), false);
      const canCheck = process.platform === 'linux' && sandbox.cannotWatch !== true && session === undefined;
      const isWatched = record !== undefined && canCheck;
      const showsNames = view.hasOuterNames && sandbox.layouts?.includes('root');
      const python = pythonLayersOf(given.request.process, sandbox.bindsInPlace !== true);
      const inPlace = layers.filter((layer) => !python.includes(layer));
      const captured = splitCaptured(inPlace, showsNames ? { ...view, hasOuterFiles: true } : view, isWatched);
      const needs = { ...given, isChecked: captured.known !== undefined };
      const borrowed = (await lendLinked(needs, captured, mayBeWarm)) ?? (await lendWithView(needs, captured, mayBeWarm));
      return { ...borrowed, captured };
    },
    closeIdle,
    async close() {
      isClosed = true;
      await closeIdle();
      await linkLayers.removeUnused();
    },
  };
}

/** A mount would follow a link of the job. */
function clientPathsOf({ process }: PreparedAttempt, { entries }: WorkPlan): ClientPath[] {
  const isFolder = (step: string): boolean => (entries.get(step)?.kind ?? 'folder') === 'folder';
  return process?.worker === undefined ? [] : clientPathsIn(process.env).filter(([place]) => parentsOf(`${place}/`).every(isFolder));
}

/** The options that an attempt states itself. */
function optionsOf({ process }: PreparedAttempt) {
  return {
    hasNetwork: process?.network !== undefined,
    hosts: process?.network?.hosts,
    sharedFolders: process?.sharedFolders,
    hasChannel: process?.worker !== undefined,
    binds: process?.binds,
    isWatched: process?.record !== undefined,
    exactCores: process?.exactCores,
    randomIds: process?.randomIds,
    homeFolder: (process?.session?.workspace ?? process?.server)?.home,
    environment: process?.environment,
  } satisfies Partial<TreeOptions>;
}

function boundsOf(
  { process }: PreparedAttempt,
  limits: ProgramLimits,
): Pick<TreeOptions, 'memoryBytes' | 'reservedBytes' | 'cores' | 'tasks'> {
  const growing = process?.session ?? process?.server;
  return {
    memoryBytes: (growing?.growth?.maxMiB ?? limits.memoryMiB) * MIB,
    reservedBytes: growing && limits.memoryMiB * MIB,
    cores: process?.cores,
    tasks: limits.processes,
  };
}

/** Everything that is fixed when a sandbox starts. */
function keyOf({ request, limits, gpus, checkpointFolder, isChecked, tops }: SandboxNeeds): string | null {
  const { job, modulePath, filesVersion, process } = request;
  if (job === undefined || checkpointFolder !== undefined || (process?.session ?? process?.server) !== undefined) return null;
  const layers = (process?.layers ?? []).flatMap(({ isOwn, folder }) => (isOwn ? [] : folder));
  const bounds = [limits.memoryMiB, limits.processes, process?.cores];
  return JSON.stringify([
    job,
    modulePath,
    filesVersion,
    bounds,
    gpus?.devices,
    process?.environment?.folder,
    process?.settingFiles?.folder,
    layers,
    process?.network?.hosts,
    isChecked,
    tops?.map((top) => (top.kind === 'link' ? top.target : '') + top.path),
  ]);
}
