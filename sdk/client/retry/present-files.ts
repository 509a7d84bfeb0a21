import { existsSync, readdirSync, realpathSync } from 'node:fs';
import path from 'node:path';
import { isDeepStrictEqual } from 'node:util';

import type { JobSummary } from '#contract/api/live.ts';
import type { JobFiles, RetryChanges } from '#contract/api/retry.ts';
import { JobFile } from '#contract/jobs/job-file.ts';
import type { Bundle } from '#contract/jobs/process-fields.ts';
import { MIB } from '#contract/primitives.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { type Entry, modeOf } from '#runtime/files/file-entry.ts';
import { rootOf } from '#runtime/files/file-set.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import type { GridClient } from '../grid-client.ts';
import { recallOrigin } from '../missed/job-misses.ts';
import { listed } from '../pack/amounts.ts';
import { packFileTable } from '../pack/file-shards.ts';
import { withRealParent } from '../pack/find-inputs.ts';
import { packBundles } from '../pack/pack-bundles.ts';
import { packTimes } from '../pack/pack-times.ts';
import { type PackedObject, wholeFileSetOf } from '../pack/packed-object.ts';
import { Packing, type PackOptions } from '../pack/packing.ts';
import { RepeatedTable } from '../pack/repeated-table.ts';
import { listShardFolders } from '../pack/shard-folders.ts';
import { findEach } from '../pack/sources/find-matches.ts';
import { withLinks } from '../pack/sources/shard-links.ts';
import { TimeOrder } from '../pack/time-order.ts';
import { isFolder } from '../pack/walk-files.ts';
import { namedFiles } from '../pack/workdir/named-files.ts';
import { findWritten } from '../pack/written-paths.ts';
import { isResultsFolder } from '../results/is-results-folder.ts';
import { fileRowsOf } from '../results/job-inputs.ts';
import { appliedOf } from '../sessions/applied-record.ts';

/**
 * Packs the files of an earlier job again, as they are now. The grid knows the path of each file in a shard's working directory, and that
 * is its path below the folder from which the job was submitted. So this needs no record of the submission, and works on any machine.
 * An input from outside the folder has only its base name there, so a local namesake can be mistaken for it. Where the job's listing shows
 * that, the input stays as submitted. Otherwise a warning names each replacement, unless the job's origin rules that out.
 */

export interface Place extends PackOptions {
  /** The folder from which the job was submitted. */
  readonly folder: string;
  /** The job's working directory, if that is not `folder`. */
  readonly workdir?: string | undefined;
}

export interface PresentFiles {
  readonly changes: Pick<RetryChanges, 'bundles' | 'table'>;
  /** Phrases such as `step.sh changed`. Empty if the files are those of the job. */
  readonly differences: readonly string[];
  /** The parts of the job that are not here, and therefore stay as they were submitted, each with the reason. */
  readonly kept: readonly string[];
  /** Left out if a part stays as it was submitted, because its times are not known here. */
  readonly times: PackedObject | undefined;
  /** Holds the objects to upload. The caller closes it. */
  readonly packing: Packing;
}

type ListedBundle = JobFiles['bundles'][number];

/** A working directory that was this large at the submission is not held to the limit of a default one. */
const LARGE = { bytes: 50 * MIB, entries: 5_000 };

const SHARD_FILES = 'the input files of the shards';

/** @throws GridError BAD_REQUEST if the place is not that of the job; what packing a job throws */
export async function packPresentFiles(client: GridClient, job: JobSummary, files: JobFiles, place: Place): Promise<PresentFiles> {
  if (!isFolder(place.folder)) throw new GridError('NOT_FOUND', `${place.folder} is not a folder`, { path: 'cwd', fix: 'check the path' });
  const folder = realpathSync(place.folder);
  const isHere = (name: string): boolean => existsSync(path.join(folder, name));
  // The submission generated bundles such as `.corpgrid-python`. They stay as they are.
  const own = files.bundles.filter((bundle) => !rootOf(bundle).startsWith('.corpgrid-'));
  const workdir = own.find(({ readOnly }) => readOnly !== true);
  if (place.workdir === undefined && workdir !== undefined) checkFolder(folder, workdir, isHere);
  const inputs = new Map(own.flatMap((bundle) => (bundle.readOnly === true ? [[bundle, rootOf(bundle)] as const] : [])));
  // The working directory lacks the inputs that are inside it. So what it holds under the name of an input is something else.
  const isWorkdir = withRealParent(path.resolve(folder, place.workdir ?? '.')) === folder;
  const named = new Set(namedFiles(folder, { run: [files.run ?? []].flat() }));
  const unnamed = filesOf(workdir).filter((name) => !named.has(name));
  const workdirPaths = pathsOf(isWorkdir ? unnamed : []);
  const presentInputs = [...inputs].filter(
    ([bundle, name]) => name !== '' && isHere(name) && !workdirPaths.has(name) && hasMost(filesOf(bundle), isHere),
  );
  const origin = recallOrigin(job.id);
  const given = origin?.moved.length === 0 ? origin.inputs : undefined;
  const rows = await fileRowsOf(client, job.id, files.table);
  // An input that `--apply` has changed is the output of its shard, which must not run on it again.
  const applied = pathsOf(appliedOf(job.id)?.paths ?? []);
  const keptRows = new Set(rows.filter((row) => applied.has(row.path ?? '')));
  const keptFiles = [...new Set(Array.from(keptRows, (row) => row.path ?? ''))];
  const shardFiles = [...new Set(rows.flatMap((row) => (keptRows.has(row) ? [] : (row.path ?? []))))];
  const presentShards = shardFiles
    .filter((name) => isHere(name) && !workdirPaths.has(name))
    .map((name) => (isFolder(path.join(folder, name)) ? `${name}/` : name));

  // Any results folder may have this job's outputs.
  const resultsFolders = readdirSync(folder)
    .map((name) => path.join(folder, name))
    .filter(isResultsFolder);
  const outFolders = [...(place.outFolders ?? []), ...resultsFolders].map(withRealParent);
  const known = new Set(workdir?.entries.flatMap((entry) => [entry.path, ...parentsOf(entry.path)].map((name) => path.join(folder, name))));
  const packing = new Packing(folder, { ...place, outFolders, exclude: files.exclude });
  try {
    await findWritten(packing);
    for (const location of known) packing.written.delete(location);
    const matches = await findEach(packing, presentShards);
    const work = {
      workdir: place.workdir ?? defaultWorkdir(workdir, place, unnamed.length > 0),
      inputs: presentInputs.map(([, name]) => [...parentsOf(name), name].findLast((each) => given?.includes(each)) ?? name),
    };
    const file = JobFile.parse({ version: 1, name: 'retry', run: files.run ?? 'true', outputs: files.outputs, workdir: work.workdir });
    const listedItems = await listShardFolders(packing, matches);
    const hasOwnPaths = isWorkdir && (rows.some(({ links }) => links !== undefined) || origin?.scope === 'user');
    const items = hasOwnPaths ? withLinks(packing, listedItems) : listedItems;
    const keptItems = keptFiles.map((name) => ({ place: name, location: path.join(folder, name) }));
    const packed: ListedBundle[] = [];
    for (const bundle of await packBundles(packing, { ...file, inputs: work.inputs }, [...items, ...keptItems]))
      packed.push(await withEntries(bundle, packing));
    const hasAllShards = shardFiles.length > 0 && items.length === shardFiles.length;
    if (rows[0]?.timeOrder !== undefined) packing.timeOrder = new TimeOrder(packing.treeFiles, items);
    const writer = new RepeatedTable(packing, { rows, kept: keptRows, table: files.table });
    const table = hasAllShards ? await packFileTable(packing, items, true, writer) : undefined;

    const packedInputs = packed.filter(({ readOnly }) => readOnly === true);
    const replaced = new Map(presentInputs.map(([bundle], n) => [bundle, packedInputs[n]]));
    const others = files.bundles.filter((bundle) => bundle !== workdir).map((bundle) => replaced.get(bundle) ?? bundle);
    // The job may have the same files in other parts, and so under another hash.
    const asSubmitted = (bundle: ListedBundle): ListedBundle =>
      files.bundles.find(({ readOnly, entries }) => !readOnly === !bundle.readOnly && isDeepStrictEqual(entries, bundle.entries)) ?? bundle;
    const bundles = [...packed.filter(({ readOnly }) => readOnly !== true), ...others].map(asSubmitted);
    const entries = bundles.map((bundle) => bundle.entries);
    const hasOtherTable = writer.isChanged;
    const changed = presentInputs.filter(([bundle]) => !isDeepStrictEqual(replaced.get(bundle)?.entries, bundle.entries));
    if (given === undefined)
      warnOfReplaced(packing, [...changed.map(([, name]) => `the input ${name}`), ...(hasOtherTable ? [SHARD_FILES] : [])]);
    const guessed = work.inputs.filter((name) => given?.includes(name) !== true);
    warnOfUnsent(packing, guessed, pathsOf([...entries.flat().map((entry) => entry.path), ...shardFiles, ...keptFiles]));
    const why = (names: readonly string[]): string =>
      names.every(isHere) ? 'this folder has other files under that name' : 'not in this folder';
    return {
      changes: {
        bundles: bundles.map(({ object, parts, readOnly }) => ({ object, ...(parts && { parts }), ...(readOnly && { readOnly }) })),
        ...(hasOtherTable && { table }),
      },
      differences: [
        ...differencesOf(
          files.bundles.flatMap((bundle) => bundle.entries),
          entries.flat(),
        ),
        ...(hasOtherTable ? ['input files of the shards changed'] : []),
      ],
      kept: [
        ...[...inputs].flatMap(([bundle, name]) => (replaced.has(bundle) ? [] : `the input ${name} (${why([name])})`)),
        ...(shardFiles.length > 0 && !hasAllShards ? [`${SHARD_FILES} (${why(shardFiles)})`] : []),
        ...(keptFiles.length > 0 ? [`${listed(keptFiles)} (changed by --apply)`] : []),
      ],
      times:
        replaced.size === inputs.size && (hasAllShards || shardFiles.length === 0)
          ? packTimes(packing, recallOrigin(job.id)?.lacksTimes)
          : undefined,
      packing,
    };
  } catch (error) {
    packing.close();
    throw error;
  }
}

function filesOf(bundle: ListedBundle | undefined): string[] {
  return bundle?.entries.flatMap((entry) => (entry.type === 'file' ? entry.path : [])) ?? [];
}

/** These paths and the folders above them. */
function pathsOf(names: readonly string[]): Set<string> {
  return new Set(names.flatMap((name) => [name, ...parentsOf(name)]));
}

function hasMost(names: readonly string[], isHere: (name: string) => boolean): boolean {
  return names.filter(isHere).length >= names.length / 2;
}

function warnOfReplaced({ folder, warnings }: Packing, parts: readonly string[]): void {
  if (parts.length === 0) return;
  warnings.push(
    `files in ${folder} replace ${parts.join(', ')}; if you submitted them from outside this folder, cancel the retry and submit a new job`,
  );
}

/** An input folder with a single entry has the same listing as that entry, so what is new beside the entry may belong to the input. */
function warnOfUnsent({ folder, leftOut, warnings }: Packing, roots: readonly string[], sent: ReadonlySet<string>): void {
  const reported = new Set(leftOut.map((entry) => entry.path.replace(/\/$/, '')));
  for (const root of roots) {
    const unsent = parentsOf(root)
      .flatMap((parent) => namesIn(path.join(folder, parent)).map((name) => `${parent}/${name}`))
      .filter((name) => !sent.has(name) && !reported.has(name));
    if (unsent.length === 0) continue;
    warnings.push(`not sent: ${listed(unsent)}; the retry takes ${root} as the input, so if you gave a folder above it, submit a new job`);
  }
}

function namesIn(folder: string): string[] {
  // A user may be allowed to enter a folder and not to list it. It was then no input.
  return ifPossible(() => readdirSync(folder)) ?? [];
}

function checkFolder(folder: string, workdir: ListedBundle, isHere: (name: string) => boolean): void {
  const names = filesOf(workdir);
  if (hasMost(names, isHere)) return;
  const missing = names.filter((name) => !isHere(name));
  throw new GridError('BAD_REQUEST', `${folder} lacks most files of the job’s working directory: ${listed(missing)}`, {
    fix: 'retry from the folder where the job was submitted, and name the working directory if that was another folder: --workdir DIR',
  });
}

/** `isWhole`: it has more than the files that the command names, whose size has no limit. */
function defaultWorkdir(workdir: ListedBundle | undefined, { pipeline }: Place, isWhole: boolean): string | false | undefined {
  if (workdir === undefined) return false;
  // The filter of a step applies only to a default working directory.
  if (pipeline !== undefined || !isWhole) return undefined;
  return workdir.object.size > LARGE.bytes || workdir.entries.length > LARGE.entries ? '.' : undefined;
}

async function withEntries(bundle: Bundle, { parts }: Packing): Promise<ListedBundle> {
  const objects = parts.flatMap((part) => part.objects);
  return { ...bundle, entries: (await wholeFileSetOf(bundle, objects)).entries };
}

function differencesOf(submitted: readonly Entry[], present: readonly Entry[]): string[] {
  const contentsOf = (entries: readonly Entry[]): Map<string, string> =>
    new Map(
      entries
        .filter(({ type }) => type !== 'folder')
        .map((entry) => [entry.path, entry.type === 'file' ? `${entry.sha256} ${modeOf(entry)}` : JSON.stringify(entry)]),
    );
  const before = contentsOf(submitted);
  const now = contentsOf(present);
  const groups = {
    changed: [...now].flatMap(([name, contents]) => ((before.get(name) ?? contents) === contents ? [] : name)),
    added: [...now.keys()].filter((name) => !before.has(name)),
    removed: [...before.keys()].filter((name) => !now.has(name)),
  };
  return Object.entries(groups).flatMap(([what, names]) => (names.length === 0 ? [] : `${listed(names)} ${what}`));
}
