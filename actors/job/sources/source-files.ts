import { isOuterOutput } from '#contract/environments/capture.ts';
import { MAX_SOURCE_FILES } from '#contract/jobs/job-sources.ts';
import { mapShardCount, shardCount } from '#contract/jobs/job-spec.ts';
import { entryCollisions, lastStepFolders, shardFolder, stdoutName } from '#contract/jobs/results-layout.ts';
import { MIB, type ObjectRef } from '#contract/primitives.ts';
import { folderModesOf } from '#runtime/files/file-entry.ts';
import { FileSetError, readFileSet } from '#runtime/files/file-set.ts';
import { comparePaths, foldedName, parentsOf } from '#runtime/files/relative-path.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import type { JobRow } from '#store/rows.ts';

import { attachmentsIn, differsInProject } from '../evidence/attachments.ts';
import { provingVotes } from '../evidence/proving-votes.ts';
import { type EvidenceSource, groupsByComparator } from '../evidence/read-evidence.ts';
import { outputsIn } from '../small-outputs.ts';
import { withoutDeleted } from './deleted-files.ts';
import { LostOutput, type SourceBytes, type StoredEntry, UnusableSources } from './source-bytes.ts';

/** Lists the output files of a job's sources (the jobs in `from`), and finds the paths that clash. */

/** An object of the accepted result of one shard of a source. */
export interface SourceOutput {
  readonly job: JobRow;
  readonly shard: number;
  readonly ref: ObjectRef;
  /** A job without `outputs` has its stdout, and may have the file set of its changes. */
  readonly kind: 'outputs' | 'stdout' | 'changes';
  /** The number of its entries; 0 for standard output, which is no file set. */
  readonly entries: number;
}

type ResultObject = Pick<SourceOutput, 'shard' | 'ref' | 'kind'> & { readonly inVote: Uint8Array | undefined };

export interface PlacedFile extends StoredEntry {
  readonly path: string;
  /** Wall clock, ms. */
  readonly modifiedAt: number;
  /** The modes of the folders above it, from the top. */
  readonly folderModes?: readonly number[];
}

export interface SourceFile extends PlacedFile {
  readonly output: SourceOutput;
  /** Its output does not have it at this path. */
  readonly isMoved?: true;
}

/** Smaller outputs are joined into one object per window. Many exist only in their votes, and an object for each would be slow. */
const SMALL_OUTPUT_BYTES = 32 * 1024;
/** The number of shards whose outputs are read at once. */
const WINDOW = (16 * MIB) / SMALL_OUTPUT_BYTES;
const CONCURRENT_READS = 16;

export interface SourceListing {
  /** In path order, each path once. */
  readonly files: readonly SourceFile[];
  /** The paths that any source has deleted. */
  readonly deleted: ReadonlySet<string>;
}

/** @throws UnusableSources */
export async function listSourceFiles(source: EvidenceSource, bytes: SourceBytes, sources: readonly JobRow[]): Promise<SourceListing> {
  const byPath = new Map<string, SourceFile>();
  const add = (file: SourceFile): void => {
    const other = byPath.get(file.path);
    if (other === undefined) byPath.set(file.path, file);
    else if (file.output.kind === 'changes' && file.entry.type === 'folder' && other.entry.type === 'folder') return;
    else if (JSON.stringify(other.entry) !== JSON.stringify(file.entry)) throw clash(other, file);
  };
  const changes: SourceFile[] = [];
  const deletedBy = new Map<JobRow, ReadonlySet<string>>();
  for (const job of sources) {
    const deleted = new Set<string>();
    deletedBy.set(job, deleted);
    for (let from = job.spec.merge ? mapShardCount(job.spec) : 0; from < shardCount(job.spec); from += WINDOW) {
      for await (const file of filesIn(source, bytes, job, { from, to: from + WINDOW }, deleted)) {
        if (file.output.kind === 'changes') changes.push(file);
        else add(file);
        if (byPath.size + changes.length <= MAX_SOURCE_FILES) continue;
        throw new UnusableSources(
          `its sources have more than ${MAX_SOURCE_FILES} files: let them write fewer, or archives, or narrow their \`outputs\``,
        );
      }
    }
  }
  // A source can delete the files of its own sources.
  const isDeleted = (path: string, { output }: SourceFile): boolean =>
    sources.some((job) => job.spec.from?.includes(output.job.id) === true && deletedBy.get(job)?.has(path));
  // It can also change them, and then has the current version.
  const changed = new Set(changes.flatMap(({ path, output }) => output.job.spec.from?.map((id) => `${id} ${path}`) ?? []));
  const isCurrent = ({ path, entry, output }: SourceFile): boolean => entry.type === 'folder' || !changed.has(`${output.job.id} ${path}`);
  const declared = withoutDeleted([...byPath.values()].filter(isCurrent), isDeleted);
  byPath.clear();
  for (const file of [...declared, ...placeChanges(withoutDeleted(changes.filter(isCurrent), isDeleted), declared)]) add(file);
  for (const file of byPath.values()) {
    for (const parent of parentsOf(file.path)) {
      const other = byPath.get(parent);
      if (other === undefined || other.entry.type === 'folder') continue;
      throw new UnusableSources(`${writerOf(other)} wrote the file ${parent}, and ${writerOf(file)} a folder of that name: rename one`);
    }
  }
  const files = [...byPath.values()].sort((a, b) => comparePaths(a.path, b.path));
  return { files, deleted: new Set([...deletedBy.values()].flatMap((paths) => [...paths])) };
}

/** As in a download, a change whose path is taken goes below its shard's folder. With several sources, that has a folder for each. */
function placeChanges(changes: readonly SourceFile[], others: readonly SourceFile[]): SourceFile[] {
  if (changes.length === 0) return [];
  const entries = [...others, ...changes].map(({ entry }) => entry);
  const collides = entryCollisions(entries, foldedName, true);
  const jobs = new Set(changes.map(({ output }) => output.job));
  const folders = lastStepFolders(Array.from(jobs, ({ id, spec }) => ({ id, name: spec.name })));
  return changes.map((file) => {
    if (!collides(file.entry)) return file;
    const prefix = [shardFolder(file.output.shard, true), folders.get(file.output.job.id)].filter(Boolean).join('/');
    const path = `${prefix}/${file.path}`;
    const folderModes = [...prefix.split('/').map(() => 0o755), ...(file.folderModes ?? [])];
    return { ...file, path, entry: { ...file.entry, path }, folderModes, isMoved: true };
  });
}

/** Adds the paths that the shards have deleted to `allDeleted`. */
async function* filesIn(
  { store, objects }: EvidenceSource,
  bytes: SourceBytes,
  job: JobRow,
  range: { readonly from: number; readonly to: number },
  allDeleted: Set<string>,
): AsyncGenerator<SourceFile> {
  const [shards, votes] = await Promise.all([store.shardsOf(job.id, range), provingVotes(store, job, range)]);
  const inline = outputsIn(votes);
  const votesOf = Map.groupBy(votes, ({ index }) => index);
  const explained = <T>(shard: number, work: Promise<T>): Promise<T> =>
    work.catch((error: unknown) => {
      if (!(error instanceof LostOutput || error instanceof FileSetError)) throw error;
      throw new UnusableSources(`the output of shard ${shard} of ${nameOf(job)} is damaged or missing in the store: run that job again`);
    });
  const parts = shards.map(({ index: shard, output: ref }): ResultObject => {
    if (ref === null) throw new Error(`shard ${shard} of job ${job.id} has no output`);
    return { shard, ref, kind: job.spec.outputs === undefined ? 'stdout' : 'outputs', inVote: inline.get(ref.sha256) };
  });
  if (job.spec.changes === true) {
    const groups = await groupsByComparator(objects, job, votes);
    for (const [shard, delivered] of attachmentsIn({ shards, votes, ...(groups && { groups }) })) {
      if (delivered.isUnverified && (await differsInProject(objects, delivered))) throw unverified(job, shard);
      parts.push({ shard, ref: delivered.ref, kind: 'changes', inVote: delivered.vote.attachmentBytes });
    }
  }
  const outputs = await mapBounded(parts, CONCURRENT_READS, async ({ shard, ref, kind, inVote }) => {
    const small = inVote ?? (ref.size > SMALL_OUTPUT_BYTES ? null : await explained(shard, bytes.whole(ref)));
    return { shard, ref, kind, small };
  });
  const joined = Buffer.concat(outputs.flatMap(({ small }) => small ?? []));
  const window = joined.length === 0 ? { sha256: sha256Hex(joined), size: 0 } : await bytes.put([joined]);
  let next = 0;
  for (const { shard, ref, kind, small } of outputs) {
    const [object, start] = small === null ? [ref, 0] : [window, next];
    next += small?.length ?? 0;
    // Outputs have no times, because votes compare their bytes. A reused result counts as written when its job was submitted.
    const modifiedAt = Math.max(job.submittedAt, ...(votesOf.get(shard) ?? []).flatMap(({ at, refusal }) => (refusal === null ? at : [])));
    if (kind === 'stdout') {
      const path = stdoutName(shard, job.spec.merge !== undefined);
      const entry = { type: 'file', path, size: ref.size, sha256: ref.sha256, executable: false } as const;
      yield { path, entry, object, offset: start, modifiedAt, output: { job, shard, ref, kind, entries: 0 } };
      continue;
    }
    const { entries, deleted, listingBytes } = await explained(
      shard,
      readFileSet(small === null ? bytes.stream(ref) : [small], (listing) => listing),
    );
    const output = { job, shard, ref, kind, entries: entries.length + deleted.length };
    let offset = start + listingBytes;
    const modes = folderModesOf(entries);
    for (const path of deleted) allDeleted.add(path);
    for (const entry of entries) {
      const folderModes = parentsOf(entry.path).map((parent) => modes.get(parent) ?? 0o755);
      if (kind !== 'changes' || !isOuterOutput(entry.path))
        yield { path: entry.path, entry, object, offset, modifiedAt, folderModes, output };
      if (entry.type === 'file') offset += entry.size;
    }
  }
}

function unverified(job: JobRow, shard: number): UnusableSources {
  const fix = 'name the files that are needed in that job’s `outputs`, or set `outputs: none` to pass on only its standard output';
  return new UnusableSources(`the files of shard ${shard} of ${nameOf(job)} differ between the votes of its quorum: ${fix}`);
}

function nameOf({ spec, id }: JobRow): string {
  return `job ${spec.name} (${id})`;
}

function writerOf({ output }: SourceFile): string {
  return `shard ${output.shard} of ${nameOf(output.job)}`;
}

function clash(first: SourceFile, second: SourceFile): UnusableSources {
  const { job } = first.output;
  const what = `both wrote ${first.path}, with different contents`;
  if (job === second.output.job) {
    const { shards } = job.spec;
    const own =
      'table' in shards && shards.table.placeFiles === true && !shards.table.sources ? '{stem}' : 'array' in shards ? '{index}' : '{shard}';
    const writers = `shards ${first.output.shard} and ${second.output.shard} of ${nameOf(job)}`;
    return new UnusableSources(`${writers} ${what}: give each shard's file its own name, for example with ${own}`);
  }
  const fix =
    first.output.kind === 'stdout' || second.output.kind === 'stdout'
      ? 'that is the name of standard output, so let each job write files and declare them in `outputs`'
      : 'let each job write to a folder of its own';
  return new UnusableSources(`${nameOf(job)} and ${nameOf(second.output.job)} ${what}: ${fix}`);
}
