import { commandText } from '#contract/jobs/command-text.ts';
import { type JobSpec, mapShardCount } from '#contract/jobs/job-spec.ts';
import { declaredBy } from '#contract/jobs/results-layout.ts';
import { shownCommandOf } from '#contract/jobs/shard-command.ts';
import type { TableRow } from '#contract/jobs/shard-table.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';

import type { DroppedFile } from '../platform/mounted-files.ts';
import { looksLikeData, namedInputs } from '../routes/jobs/new/command-files.ts';
import { fieldName } from '../routes/jobs/new/field-names.ts';
import { chunksOf, type FetchInput, rowsIn } from './again/file-contents.ts';
import type { Comparison } from './again/pack-again.ts';

/** Describes a job from its packed spec and shard table, which are what the grid gets. It matches no pattern itself. */

export interface JobPreview {
  readonly name: string;
  /** Null if the grid finds the shards later. */
  readonly shards: number | null;
  /** Present if each shard has a file or a folder. */
  readonly inputs: { readonly noun: 'file' | 'folder'; readonly paths: readonly string[] } | undefined;
  /** The files that get no shard: those that every shard can read, and the added ones that are not sent. */
  readonly shared: readonly string[];
  readonly leftOut: readonly string[];
  /** Of the first shard, as `shownCommandOf` returns it. Empty for a module. */
  readonly command: readonly string[];
  readonly outputs: readonly string[] | undefined;
  readonly hasChanges: boolean;
  /** About the files that the command names and its shards lack. */
  readonly warnings: readonly string[];
}

export interface PreviewSources {
  /** Absent for a job file, whose paths are not those of the added files. */
  readonly dropped?: readonly DroppedFile[];
  /** For a job that is run again. */
  readonly comparison?: Comparison | undefined;
  readonly fetchInput?: FetchInput | undefined;
}

/** All rows of a table of files, and the first row of any other. */
async function rowsOf({ spec: { shards }, objects }: PackedJob, fetchInput: FetchInput | undefined): Promise<TableRow[]> {
  if (!('table' in shards)) return [];
  const { object, placeFiles } = shards.table;
  const packed = objects.find(({ ref }) => ref.sha256 === object.sha256);
  const rows: TableRow[] = [];
  for await (const row of rowsIn(packed?.open() ?? chunksOf((await (await fetchInput?.(object.sha256))?.blob()) ?? new Blob()))) {
    rows.push(row);
    if (placeFiles !== true) break;
  }
  return rows;
}

function countOf(spec: JobSpec): number | null {
  return 'each' in spec.shards || 'outputsOf' in spec.shards ? null : mapShardCount(spec);
}

export async function previewOf(job: PackedJob, { dropped, comparison, fetchInput }: PreviewSources): Promise<JobPreview> {
  const { spec } = job;
  const rows = await rowsOf(job, fetchInput);
  const paths = 'table' in spec.shards && spec.shards.table.placeFiles ? rows.flatMap(({ path }) => path ?? []) : [];
  const own = new Set(paths);
  const sent = new Set(job.locations);
  const others = (dropped ?? []).map(({ path }) => path).filter((path) => ![path, ...parentsOf(path)].some((part) => own.has(part)));
  const shared = comparison?.shared.filter((path) => !own.has(path)) ?? others.filter((path) => sent.has(`/${path}`));
  const leftOut = comparison?.leftOut ?? others.filter((path) => !sent.has(`/${path}`));
  const shards = countOf(spec);
  const inputs = paths.length === 0 ? undefined : ({ noun: rows.every(({ extract }) => extract) ? 'folder' : 'file', paths } as const);
  const present = [...(comparison?.shared ?? shared), ...(shards === 1 ? paths : [])];
  // The packer warns of a named file that it leaves out, except in a job that is run again.
  const warnings = dropped ? missingFileWarnings(spec, comparison ? present : [...present, ...leftOut], own, comparison) : [];
  const command = shards === null ? [commandText(spec.run ?? '')] : shownCommandOf(spec, 0, rows[0] ?? null);
  return { name: spec.name, shards, inputs, shared, leftOut, command, outputs: spec.outputs, hasChanges: spec.changes === true, warnings };
}

function missingFileWarnings(spec: JobSpec, present: readonly string[], own: ReadonlySet<string>, comparison?: Comparison): string[] {
  const script = commandText(spec.run ?? '');
  const removed = new Set(comparison?.otherFiles.removed);
  const has = new Set(present.flatMap((path) => [path, ...parentsOf(path)]));
  const isOutput = declaredBy(spec.outputs ?? []);
  const hasOtherSource = spec.from !== undefined || spec.buckets?.inputs !== undefined;
  return namedInputs(script, new Set([...removed, ...own])).flatMap((name) => {
    const start = `the command names ${name}`;
    if (has.has(name)) return [];
    if (removed.has(name)) return `${start}, which this job no longer has. Add it, or keep the earlier job’s files`;
    if (own.has(name))
      return `${start}, which only its own shard gets. To give it to every shard, change ${fieldName('--each')} so that it does not match`;
    if (hasOtherSource || isOutput(name) || parentsOf(name).some((folder) => own.has(folder))) return [];
    const elsewhere = present.find((path) => path.endsWith(`/${name}`));
    if (elsewhere !== undefined) return /\bcd\s/.test(script) ? [] : `${start}, but that file is at ${elsewhere}. Use that path`;
    // The command may create a data file, which then comes back.
    if (spec.changes === true) return looksLikeData(name) ? [] : `${start}, which is not among the files. Add it`;
    return `${start}, which is not among the files. Add it; or, if the command creates it as a result, name it under ${fieldName('--output')}`;
  });
}
