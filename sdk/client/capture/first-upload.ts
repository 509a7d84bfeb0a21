import path from 'node:path';

import type { Capture } from '#contract/environments/capture.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import { type JobSpec, mapShardCount } from '#contract/jobs/job-spec.ts';

import { excludedBy } from '../pack/excluded.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import type { Packing } from '../pack/packing.ts';
import type { FoundFile } from '../pack/walk-files.ts';
import { UserDisk } from './user-disk.ts';

/** A job before anything is captured, compared with this machine's disk. All paths are local and absolute. */
export interface FirstUpload {
  readonly packing: Packing;
  readonly job: FileWork;
  readonly spec: JobSpec;
  /** The real path of the project, and how the shards start. */
  readonly workdir: string;
  readonly view: Capture;
  readonly disk: UserDisk;
  /** The files that every shard has at their local paths, and the folders above them. */
  readonly sent: ReadonlySet<string>;
  /** The other paths of its bundles, among which are their links. */
  readonly others: ReadonlySet<string>;
  /** The file or folder of each shard, if they have any, and the folders above those that keep their paths. */
  readonly shardFiles: readonly FoundFile[];
  readonly shardFolders: ReadonlySet<string>;
  /** The files of its bundles, and each shard's own file. */
  readonly ownFiles: readonly FoundFile[];
  /** Whether shards must not have this entry of the project, nor its name. */
  readonly hides: (location: string, isFolder: boolean) => boolean;
}

function addSteps(steps: Set<string>, location: string): void {
  for (let step = location; !steps.has(step); step = path.dirname(step)) steps.add(step);
}

export function firstUploadOf(
  given: Pick<FirstUpload, 'packing' | 'job' | 'spec' | 'workdir' | 'view' | 'shardFiles'>,
  home: string,
): FirstUpload {
  const { packing, job, spec, workdir, shardFiles } = given;
  const { outFolders = [], pipeline } = packing.options;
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
  const isExcluded = excludedBy(job.exclude);
  const hides = (location: string, isFolder: boolean): boolean => {
    const name = (job.exclude ?? pipeline) && pathBelow(workdir, location);
    // A local copy of an earlier step's output is stale.
    return name ? isExcluded(isFolder ? `${name}/` : name) || (!isFolder && pipeline?.sourceOf(name) !== undefined) : false;
  };
  // The destinations that hold nothing of the user's. A job must not depend on its own earlier download.
  const written = outFolders.filter((location) => packing.written.has(location));
  const disk = new UserDisk(workdir, home, written);
  return { ...given, disk, sent, others: new Set(others), shardFolders, ownFiles: [...shared, ...shardFiles], hides };
}
