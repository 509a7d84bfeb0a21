import { isBucketUrl } from '#contract/data/buckets.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { productProblem, type SourceFactor, valueFactors } from '#contract/jobs/spec/shard-product.ts';
import { SourceName, type TableRow } from '#contract/jobs/shard-table.ts';
import { GridError } from '#runtime/errors.ts';
import { path, readChunks } from '#runtime/files/file-platform.ts';

import { isCapturedInAdvance } from './capture-obstacle.ts';
import type * as FilePacks from './file-shards.ts';
import { withRealParent } from './find-inputs.ts';
import { REASONS } from './left-out.ts';
import { OWN_STDIN, ownInput } from './pack-stdin.ts';
import { atField, type Packing } from './packing.ts';
import type { RowSource } from './read-lines.ts';
import { listShardFolders } from './shard-folders.ts';
import type * as Matches from './sources/find-matches.ts';
import { ProductTable } from './sources/product-table.ts';
import { packRowFile, readRows, type RowFile, rowFilesOf } from './sources/row-files.ts';
import { type ReadRows, TableWriter } from './table-writer.ts';
import type { FoundFile } from './walk-files.ts';
import { refuseSecrets } from './workdir/withhold.ts';

// A job without input files starts faster without these.
const findEach: typeof Matches.findEach = async (...given) => (await import('./sources/find-matches.ts')).findEach(...given);
const findFiles: typeof Matches.findFiles = async (...given) => (await import('./sources/find-matches.ts')).findFiles(...given);
const packFileTable: typeof FilePacks.packFileTable = async (...given) => (await import('./file-shards.ts')).packFileTable(...given);
const packFileGroups: typeof FilePacks.packFileGroups = async (...given) => (await import('./file-shards.ts')).packFileGroups(...given);

/** A job's shard source whose files have been found, but not read yet. */
export interface ShardSource {
  readonly files: readonly FoundFile[];
  /** Reads the source and adds its objects to the job. */
  pack(): Promise<{
    readonly shards: JobSpec['shards'];
    /** Further names that the job could use as placeholders. */
    readonly fields?: readonly string[] | undefined;
    /** The file of each shard, if several shards have the same. */
    readonly shardFiles?: readonly FoundFile[] | undefined;
  }>;
}

export interface Places {
  /** Replaces `shards.files.root`; absolute. */
  readonly root: string | undefined;
  /** Returns the id of the job with this name. */
  readonly outputsOf: (name: string) => string;
}

export async function findShards(packing: Packing, job: FileWork, { root, outputsOf }: Places): Promise<ShardSource> {
  const { shards } = job;
  const fileTable = (files: readonly FoundFile[], isPlaced: boolean, field: string): ShardSource => ({
    files,
    pack: async () => ({ shards: { table: await atField(field, packFileTable(packing, files, isPlaced)) } }),
  });
  if ('files' in shards) {
    const { each, shardKiB } = shards.files;
    const isPlaced = each && job.run !== undefined;
    const files = await findFiles(packing, root ?? path.resolve(packing.folder, shards.files.root), shards.files, isPlaced);
    await refuseSecrets(packing, job, files);
    if (each) return fileTable(files, isPlaced, 'shards.files');
    return { files, pack: async () => ({ shards: { inputs: await atField('shards.files', packFileGroups(packing, files, shardKiB)) } }) };
  }
  if (root !== undefined) {
    throw new GridError('BAD_SPEC', 'this job has no folder of input files', { path: 'shards', fix: 'leave --root out' });
  }
  if ('outputsOf' in shards) return given({ outputsOf: outputsOf(shards.outputsOf) });
  if ('count' in shards) return given(shards);
  const { each, grid, array } = shards;
  const sources = SourceName.options.filter((name) => name in shards);
  const [rows] = rowFilesOf(shards);
  if (each !== undefined && (job.from !== undefined || each.some(isBucketUrl))) {
    checkProduct(1, valueFactors(shards));
    if (rows === undefined) return given({ each, ...(sources.length > 1 && { values: { grid, array } }) });
    const fix = 'give the values as a grid, or download the files first';
    throw new GridError('BAD_SPEC', `the files of a bucket or of another job cannot be combined with ${rows.name}`, {
      path: 'shards.each',
      fix,
    });
  }
  const items = each && (await atField('shards.each', listShardFolders(packing, await findReadable(packing, each))));
  const worksHere = path.resolve(packing.folder, typeof job.workdir === 'string' ? job.workdir : '.') === packing.folder;
  const hasOwnPaths = worksHere && (packing.options.startsLikeUser === true || isCapturedInAdvance(job));
  const files = items && hasOwnPaths ? (await import('./sources/shard-links.ts')).withLinks(packing, items) : items;
  await refuseSecrets(packing, job, files ?? []);
  if (sources.length > 1) return productOf(packing, job, files, valueFactors(shards), sources);
  if (files !== undefined) return fileTable(files, true, 'shards.each');
  if (rows === undefined) return given(grid === undefined ? { array: array ?? '' } : { grid });
  return {
    files: [],
    async pack() {
      const { table, fields } = await atField(`shards.${rows.format}`, packRowFile(packing, job, rows.format, textOf(packing, rows)));
      return { shards: { table }, fields };
    },
  };
}

/** What these reasons leave out is no file that the user's pattern means. */
const NO_MATCH: ReadonlySet<string> = new Set([REASONS.hidden, REASONS.letterCase, REASONS.link, REASONS.results, REASONS.written]);

/** A match without a shard would be missing in the result. */
async function findReadable(packing: Packing, patterns: readonly string[]): Promise<FoundFile[]> {
  const reported = packing.leftOut.length;
  const matches = await findEach(packing, patterns);
  const unread = packing.leftOut
    .slice(reported)
    .find(({ path: name, reason }) => !NO_MATCH.has(reason) && !name.endsWith('/') && !packing.excludes(name));
  if (unread === undefined) return matches;
  const problem = unread.reason === REASONS.absent ? 'is a link whose target does not exist' : unread.reason;
  throw new GridError('BAD_SPEC', `the match ${unread.path} ${problem}`, {
    path: 'shards.each',
    fix: 'repair it, or leave it out with --exclude',
  });
}

function checkProduct(files: number | undefined, factors: readonly SourceFactor[]): void {
  const problem = productProblem(files, factors);
  if (problem !== undefined) throw new GridError(problem.code, problem.message, problem);
}

function given(shards: JobSpec['shards']): ShardSource {
  return { files: [], pack: () => Promise.resolve({ shards }) };
}

/** Reads the files of rows at once, so that a product that is too large is refused before any input is read. */
async function productOf(
  packing: Packing,
  job: FileWork,
  files: readonly FoundFile[] | undefined,
  inner: readonly SourceFactor[],
  sources: SourceName[],
): Promise<ShardSource> {
  checkProduct(files?.length, inner);
  const factors = [...inner];
  const read: ReadRows[] = [];
  for (const file of rowFilesOf(job.shards)) {
    const list = new RowList(packing, file.name);
    const rows = await atField(`shards.${file.format}`, readRows(packing, job, file.format, textOf(packing, file), list));
    factors.splice(read.length, 0, { source: file.format, columns: rows.columns, count: list.count, rowAt: (n) => list.rows[n] });
    read.push(rows);
    checkProduct(files?.length, factors);
  }
  async function pack(): ReturnType<ShardSource['pack']> {
    const writer = new ProductTable(packing, files === undefined ? 'shards' : 'input files', factors);
    if (files === undefined) writer.add({});
    const packs = read.flatMap((rows) => rows.packs);
    const table = await (files === undefined
      ? writer.finish('row', [], packs)
      : atField('shards.each', packFileTable(packing, files, true, writer)));
    return {
      shards: { table: { ...table, sources, ...(read[0]?.csv && { csv: read[0].csv }) } },
      fields: read.flatMap(({ fields = [] }) => fields),
      shardFiles: files?.flatMap((file) => Array.from({ length: table.count / files.length }, () => file)),
    };
  }
  return { files: files ?? [], pack };
}

/** Keeps the rows of a source in memory. */
class RowList extends TableWriter {
  readonly rows: TableRow[] = [];

  override add(row: TableRow): void {
    super.add(row);
    this.rows.push(row);
  }
}

function textOf(packing: Packing, { format, name }: RowFile): RowSource {
  const field = `shards.${format}`;
  const warn = (text: string): void => void packing.warnings.push(text);
  if (format === 'lines' && name === OWN_STDIN) return { name: 'the standard input', bytes: ownInput(packing, field), warn };
  packing.locations.push(withRealParent(path.resolve(packing.folder, name)));
  async function* bytes(): AsyncGenerator<Uint8Array> {
    try {
      yield* readChunks(path.resolve(packing.folder, name));
    } catch (error) {
      throw packing.unreadable(name, field, error);
    }
  }
  return { name, bytes: bytes(), warn };
}
