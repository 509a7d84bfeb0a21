import { fstatSync, realpathSync, statSync } from 'node:fs';
import path from 'node:path';

import type { Capture } from '#contract/environments/capture.ts';
import { hasEffects } from '#contract/jobs/job-access.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import { type JobSpec, mapShardCount } from '#contract/jobs/job-spec.ts';
import { ifPossible } from '#runtime/errors.ts';

import { sharedReason } from '../installed/installation-folder.ts';
import { captureObstacle, isCapturedInAdvance } from '../pack/capture-obstacle.ts';
import type { PackedEnvironment } from '../pack/environment/packed-environment.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import type { JobOrigin } from '../pack/job-origin.ts';
import { REASONS } from '../pack/left-out.ts';
import { OWN_STDIN } from '../pack/pack-stdin.ts';
import { ARCHIVE, type Packing } from '../pack/packing.ts';
import type { ShardItem } from '../pack/shard-folders.ts';
import { type FoundFile, isFolder } from '../pack/walk-files.ts';
import { namesDownloads } from './capture-list.ts';
import { UserDisk } from './user-disk.ts';
import type { UserSettings } from './user-settings.ts';

/** A job before anything is captured, compared with this machine's disk. All paths are local and absolute. */
export interface FirstUpload {
  readonly packing: Packing;
  readonly job: FileWork;
  readonly spec: JobSpec;
  readonly environment?: PackedEnvironment | undefined;
  /** The real path of the project, the home folder, and how the shards start. */
  readonly workdir: string;
  readonly home: string;
  readonly view: Capture;
  readonly disk: UserDisk;
  readonly hidesDownloads: JobOrigin['hidesDownloads'];
  /** The files that every shard has at their local paths, and the folders above them. */
  readonly sent: ReadonlySet<string>;
  /** The other paths of its bundles, among which are their links. */
  readonly others: ReadonlySet<string>;
  /** The file or folder of each shard, if they have any, and the folders above those that keep their paths. */
  readonly shardFiles: readonly ShardItem[];
  readonly shardFolders: ReadonlySet<string>;
  /** The files of its bundles, and each shard's own file. */
  readonly ownFiles: readonly FoundFile[];
}

function addSteps(steps: Set<string>, location: string): void {
  for (let step = location; !steps.has(step); step = path.dirname(step)) steps.add(step);
}

/** Whether a shard has this input at another path than the user. */
export function isOuterInput({ folder }: Packing, workdir: string, name: string): boolean {
  const location = path.resolve(folder, name);
  const real = ifPossible(() => realpathSync(location));
  return real !== undefined && !(real === location && folder === workdir && pathBelow(folder, real));
}

type GivenUpload = Omit<FirstUpload, 'disk' | 'hidesDownloads' | 'sent' | 'others' | 'shardFolders' | 'ownFiles'>;

/** Why a trial would not show what the job's shards use. */
export function trialObstacle({ packing, job, view, workdir, environment }: GivenUpload): string | undefined {
  if (isCapturedInAdvance(job)) return undefined;
  const isDeclared = (environment?.request ?? environment?.built) !== undefined && (job.environment || environment?.changes === undefined);
  if (isDeclared) return 'a trial would lack the job’s environment';
  if (job.workdir === false) return 'a trial would see the folder that the job leaves out';
  if (ARCHIVE.test(String(job.workdir)) || (view.scope === 'user' && view.workdir !== workdir)) return `no trial can run in ${workdir}`;
  return captureObstacle(packing, job);
}

/** Whether a repair may repeat the job's shards. */
export function isRepeatable({ packing: { options }, job, spec }: GivenUpload): boolean {
  return !hasEffects(spec) && job.notify === undefined && options.isScheduled !== true && options.isLocal !== true;
}

/** Whether the job has files of earlier jobs or of a bucket, which the local folder lacks. */
export function hasGridFiles({ from, buckets }: JobSpec): boolean {
  return (from ?? buckets?.inputs ?? buckets?.each) !== undefined;
}

/** The files that this run creates, and the one that gets its messages. */
function pathsOfThisRun({ packing }: GivenUpload): string[] {
  const isOfThisRun = (location: string): boolean => {
    const stats = ifPossible(() => statSync(location));
    return !stats?.size || stats.ino === ifPossible(() => fstatSync(2).ino);
  };
  return [...packing.written].flatMap(([location, { reason }]) => (reason === REASONS.written && isOfThisRun(location) ? location : []));
}

/** The downloads that a search would find beside a job's files from the grid, although they are the same results. */
async function replacedDownloads({ packing, spec: { from } }: GivenUpload, inRoot: readonly string[]): Promise<string[]> {
  if (from === undefined) return [];
  // The earlier runs of a pipeline had other jobs.
  if (packing.options.pipeline !== undefined) return [...inRoot];
  const { downloadedIn } = await import('../results/downloaded-paths.ts');
  const folders = new Set(Array.from(packing.written.values(), ({ destination }) => destination));
  return (await Promise.all([...folders].filter(isFolder).map((folder) => downloadedIn(folder, from)))).flat();
}

export async function firstUploadOf(given: GivenUpload): Promise<FirstUpload> {
  const { packing, job, spec, workdir, home, shardFiles } = given;
  const isInPlace = (file: FoundFile): boolean => file.location === path.join(workdir, file.path);
  const own = new Set(shardFiles.map(({ location }) => location));
  const isOwn = (step: string): boolean => own.has(step) || (step.length > workdir.length && isOwn(path.dirname(step)));
  const shared = packing.treeFiles.flat();
  const sent = new Set<string>();
  const shardFolders = new Set<string>();
  for (const file of shared) if (isInPlace(file) && !isOwn(file.location)) addSteps(sent, file.location);
  for (const { location } of 'table' in spec.shards && spec.shards.table.placeFiles === true ? shardFiles.filter(isInPlace) : [])
    if (mapShardCount(spec) === 1) addSteps(sent, location);
    else addSteps(shardFolders, path.dirname(location));
  const others = Array.from(packing.times.keys(), (name) => path.join(workdir, name)).filter((each) => !sent.has(each) && !isOwn(each));
  const inRoot = [...packing.written.keys()].filter((location) => path.dirname(location) === workdir);
  const hidden = [...pathsOfThisRun(given), ...(await replacedDownloads(given, inRoot))];
  // Such a job has all names in its key, which its own first download must not change.
  const isKeyed = spec.cache === true && hasGridFiles(spec);
  const shown = inRoot.filter((location) => !hidden.includes(location));
  const unnamed = isKeyed && !namesDownloads(workdir, job.run, shown.length > 0) ? shown : [];
  const disk = new UserDisk(workdir, home, [...hidden, ...unnamed], undefined, job.exclude);
  for (const [link] of shardFiles.flatMap(({ links = [] }) => links)) disk.noteLink(link);
  const hidesDownloads = unnamed.length > 0 || undefined;
  return { ...given, disk, hidesDownloads, sent, others: new Set(others), shardFolders, ownFiles: [...shared, ...shardFiles] };
}

/** The active environment that the grid has built, then any other, and the Pythons from which they were made. */
export function builtPrefixes({ packing, environment }: FirstUpload): string[] {
  const { VIRTUAL_ENV, CONDA_PREFIX } = packing.options.variables ?? {};
  const prefixes =
    environment?.changes === undefined
      ? []
      : [...new Set([environment.replaces, VIRTUAL_ENV, CONDA_PREFIX])].flatMap((prefix) => prefix || []);
  const real = (location: string): string[] => ifPossible(() => [realpathSync(location)]) ?? [];
  const bases = prefixes.flatMap((prefix) => real(`${prefix}/bin/python`)).map((python) => path.resolve(python, '../..'));
  return [...prefixes.flatMap(real), ...bases].filter((folder) => sharedReason(folder) === undefined);
}

/** The URL of a notice is a credential, and a step has no meaning without its pipeline. */
export function recipeOf(
  { packing: { options, startedAt }, job, home }: FirstUpload,
  { capture, variables }: UserSettings,
): JobOrigin['recipe'] {
  if ((job.notify ?? options.pipeline) !== undefined || job.stdin === OWN_STDIN) return undefined;
  const { outFolders = [], startsLikeUser = false, jobFile, inputView } = options;
  const { VIRTUAL_ENV = '', CONDA_PREFIX = '', PATH = '' } = options.variables ?? {};
  const ofSoftware = Object.entries({ VIRTUAL_ENV, CONDA_PREFIX, PATH, HOME: home }).filter(([, value]) => value !== '');
  const sent = { ...Object.fromEntries(capture.variables ?? []), ...variables, ...Object.fromEntries(ofSoftware) };
  return { job, options: { variables: sent, outFolders: [...outFolders], startsLikeUser, jobFile, inputView }, packedAt: startedAt };
}
