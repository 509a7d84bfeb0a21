import path from 'node:path';

import { captureVariable } from '#contract/environments/capture.ts';
import { isSystemPath } from '#contract/environments/machine-paths.ts';
import { type JobSpec, mapShardCount } from '#contract/jobs/job-spec.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import { isCapturedInAdvance } from '../pack/capture-obstacle.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import type { TrialOrder, TrialResult } from './capture-host.ts';
import type { CaptureBase } from './capture-base.ts';
import type { CaptureList } from './capture-list.ts';
import type { CheckedShard } from './checked-shard.ts';
import { besideOriginal, movedFile } from './moved-files.ts';
import { withFindings } from './trial-findings.ts';
import { deactivated, userSettings } from './user-settings.ts';
import { foldersToWiden } from './widen-folders.ts';

/** Runs a shard on this machine, and adds what it has used within the job's scope to a list. */

export const TRIAL_SECONDS = 60;
/** The trial of a repair gets this many times as long as its shard has run, and a minute. */
const REPAIR_TIME_FACTOR = 3;
const CUT_REPAIR_SECONDS = 600;

/** A trial is a whole capture in any scope. Of the job's bundles it needs only inputs that have another path in a shard. */
function trialSpec({ packing, job, spec, view, workdir, shardFiles, ownFiles }: CaptureBase): JobSpec {
  const { capture: settings, variables } = userSettings(workdir, job, deactivated(packing.options.variables ?? process.env, job));
  const capture = { ...settings, ...packing.options.inputView, ...(spec.stdin && { hasUnsentInput: undefined }) };
  // A plain job's shards get no caches, so they need what a program uses to fill them.
  const coldCache = isCapturedInAdvance(job) ? {} : { XDG_CACHE_HOME: `${capture.home}/.cache/corpgrid-trial` };
  const env =
    view.scope === 'project'
      ? { PATH: variables['PATH'] ?? '', ...job.env, ...captureVariable({ ...capture, variables: undefined }) }
      : { ...coldCache, ...variables, ...job.env, ...captureVariable(capture) };
  const shared = ownFiles.slice(0, ownFiles.length - shardFiles.length).filter((file) => !file.path.startsWith('.corpgrid-'));
  const hasMoved = shared.some((file) => file.location !== path.join(workdir, file.path));
  return {
    ...spec,
    run: job.run,
    env,
    bundles: spec.bundles?.filter(({ readOnly }) => hasMoved && readOnly === true),
    fileTimes: undefined,
  };
}

export async function tryShard(
  base: CaptureBase,
  earlier: CaptureList,
  order: Omit<TrialOrder, 'named' | 'exclude'>,
  signal?: AbortSignal,
): Promise<{ list: CaptureList; trial: TrialResult }> {
  const { packing, job, spec, view, workdir, disk, secrets, shardFiles } = base;
  const triedAt = Date.now();
  const objects = packing.parts.flatMap((part) => part.objects);
  // Each shard brings its own file or folder, with any secrets in it.
  const own = 'table' in spec.shards && spec.shards.table.placeFiles === true ? shardFiles[order.shard] : undefined;
  const linked = own?.links ? [own, ...(own.tree?.files ?? [])].flatMap(({ location }) => disk.find(location)?.real ?? []) : [];
  const named = [...secrets.named, ...[own?.location ?? [], linked].flat().flatMap((location) => [location, `${location}/`])];
  const all = await packing.options.captureHost?.tryShard(
    { spec: trialSpec(base), objects },
    { ...order, named, exclude: job.exclude },
    signal,
  );
  if (all === undefined) throw new Error('a trial needs a host');
  for (const location of all.used) disk.noteLink(location);
  const moved = own && !own.links ? movedFile(path.join(workdir, own.path), own.location) : undefined;
  const ownPaths = new Set(own === undefined ? [] : [path.join(workdir, own.path), ...linked]);
  const isOwn = (location: string): boolean => parentsOf(`${location}/`).some((step) => ownPaths.has(step));
  const isOuter = (location: string): boolean => pathBelow(workdir, location) === null;
  const { awaited = [] } = order;
  // A sandbox has the outer inputs at their paths, unless a shard has missed one.
  const inputs = view.scope === undefined ? [] : packing.outerInputs.map(([, , name]) => path.resolve(workdir, name));
  const mounted = inputs.filter((input) => awaited.every((each) => pathBelow(input, each) === null));
  const isLacked = (location: string): boolean => base.maySend(location) && mounted.every((input) => pathBelow(input, location) === null);
  // A search of the PATH passes through folders, which alone are no reason to need a sandbox with the user's root.
  const ends = all.used.flatMap((location) => (isOuter(location) || isOwn(location) ? [] : (disk.find(location)?.real ?? [])));
  const needsOuter =
    view.scope === undefined ||
    [...all.files, ...all.listed, ...awaited, ...ends].some((each) => each !== '/' && isOuter(each) && isLacked(each));
  const isKept = (location: string): boolean => !isOwn(location) && isLacked(location) && (needsOuter || !isOuter(location));
  const trial = {
    ...all,
    used: all.used.filter(isKept),
    files: all.files.filter(isKept),
    listed: all.listed.filter(isKept),
    absent: view.scope === undefined ? all.absent.filter((each) => moved === undefined || besideOriginal(moved, each) === undefined) : [],
  };
  // If this shard reads the files of others, they will read its own.
  const others = new Set(shardFiles.map(({ location }) => location));
  const readsOthers = own !== undefined && trial.files.some((file) => parentsOf(`${file}/`).some((step) => others.has(step)));
  const shared = { ...trial, used: [...trial.used, ...(readsOthers ? all.used.filter(isOwn) : [])] };
  packing.step = 'finding the packages that the trial used';
  return { trial, list: { ...earlier, ...(await withFindings(shared, earlier, base)), triedAt, nextShard: undefined } };
}

interface RepairTrial {
  readonly shard: CheckedShard;
  /** The paths that shards still lack. */
  readonly missed: readonly string[];
  /** Some shards have not run yet. */
  readonly isEarly: boolean;
  readonly signal: AbortSignal;
}

export async function tryToRepair(base: CaptureBase, earlier: CaptureList, given: RepairTrial): Promise<CaptureList> {
  const { shard, missed, isEarly, signal } = given;
  const { spec, sent } = base;
  const seconds = Math.ceil((earlier.wasCut ? CUT_REPAIR_SECONDS : TRIAL_SECONDS) + REPAIR_TIME_FACTOR * (shard.seconds ?? 0));
  const awaited = shard.misses.map(({ location }) => location);
  const { list, trial } = await tryShard(base, earlier, { shard: shard.shard, seconds, awaited }, signal);
  const isBytecode = (location: string): boolean => location.includes('/__pycache__');
  const isData = (location: string): boolean => !isBytecode(location) && !sent.has(location);
  const files = trial.files.filter(isData);
  const hasUnseenShards = spec.onFailure === 'stop' || (isEarly && mapShardCount(spec) > 2);
  const widened = foldersToWiden(earlier.used.filter(isData), files, missed.filter(isData), hasUnseenShards, base.workdir);
  // A trial that was stopped has read only the first files of a folder that it has listed.
  const begun = new Set(files.flatMap((file) => (isSystemPath(file) || /\.(py|so)$/.test(file) ? [] : path.dirname(file))));
  const unfinished = trial.wasCut ? trial.listed.filter((folder) => begun.has(folder)) : [];
  const hasBytecode = list.hasBytecode || missed.some(isBytecode);
  return { ...list, hasBytecode, widened: [...new Set([...list.widened, ...widened, ...unfinished])] };
}
