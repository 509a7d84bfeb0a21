import { outerInputsIn, outerInputsVariable } from '#contract/data/outer-inputs.ts';
import { captureIn } from '#contract/environments/capture.ts';
import { FileRoles } from '#contract/jobs/spec/file-roles.ts';
import { FileTimes, takesFileTimes } from '#contract/jobs/file-times.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { fileSetsOf } from '#contract/jobs/process-fields.ts';
import type { ShardTable } from '#contract/jobs/shard-table.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { path as paths } from '#runtime/files/file-platform.ts';
import { FileSetError } from '#runtime/files/file-set.ts';
import { listed } from '#sdk/client/pack/amounts.ts';
import { packTimes } from '#sdk/client/pack/pack-times.ts';
import type { PackedObject } from '#sdk/client/pack/packed-object.ts';
import type { Packing } from '#sdk/client/pack/packing.ts';
import { packRowFile } from '#sdk/client/pack/sources/row-files.ts';

import type { DroppedFile } from '../../platform/mounted-files.ts';
import { type Earlier, fixedShardsNote, withEarlier } from '../../routes/jobs/new/earlier-job.ts';
import { fieldName } from '../../routes/jobs/new/field-names.ts';
import { type Changes, noneSelected, ShardSelector } from './derive-shards.ts';
import { chunksOf, type FetchInput, FileContents } from './file-contents.ts';
import { MergedFiles } from './merged-files.ts';

/** "Run again": gives a job the files and shards that the CLI would give it in a folder with the earlier files and the added ones. */

export interface Comparison {
  /** Absent if the shards do not come from the files. */
  readonly shards: Changes | undefined;
  readonly otherFiles: Changes;
  readonly moves: ReadonlyMap<string, string>;
  /** The files that every shard gets, and the added files that the job does not use. */
  readonly shared: readonly string[];
  readonly leftOut: readonly string[];
}

export interface Repetition {
  readonly earlier: Earlier;
  readonly dropped: readonly DroppedFile[];
  /** The paths in the form's inputs. */
  readonly named: readonly string[];
  readonly fetchInput: FetchInput;
}

interface Work {
  readonly packing: Packing;
  readonly earlier: Earlier;
  readonly contents: FileContents;
  readonly files: MergedFiles;
  /** The new job, still with the earlier files. */
  readonly job: JobSpec;
}

/** `packed` has the fields that the user changed, and the bundles that a new environment has generated. */
export async function packAgain(
  packing: Packing,
  packed: Partial<JobSpec>,
  { earlier, dropped, named, fetchInput }: Repetition,
): Promise<{ spec: JobSpec; comparison: Comparison }> {
  const { spec, source, isSameSource, selection } = earlier;
  const job = withEarlier(earlier, packed);
  const contents = new FileContents(packing, fetchInput);
  const before = 'table' in spec.shards ? spec.shards.table : undefined;
  const rows = before ? await contents.readRows(before) : [];
  const files = new MergedFiles(packing, earlier, contents, before?.placeFiles ? rows : []);
  const work = { packing, earlier, contents, files, job };
  const inputs = await files.merge(dropped, { ...job, inputs: named }).catch(explainListing);

  const shards = new ShardSelector(packing, rows, selection);
  const isPerFile = source.each !== undefined || (isSameSource && before?.placeFiles === true);
  if (isPerFile && inputs.length === 0) {
    const fix = 'add such files, or change the pattern; one that ends in / matches folders';
    throw new GridError('BAD_SPEC', `no file matches ${listed(source.each ?? ['the earlier shards'])}`, { path: 'shards.each', fix });
  }
  const format = source.csv === undefined ? 'jsonl' : 'csv';
  const chosen = source[format];
  const tableFile = chosen !== undefined && dropped.some(({ path }) => path === chosen) ? files.placed(chosen) : chosen;
  const allRows = tableFile === undefined ? undefined : await packRows(work, format, tableFile);
  const table = isPerFile
    ? await shards.tableOfFiles(inputs, contents, before)
    : allRows && (await shards.tableOfRows(allRows, before?.columns ?? []));
  if (table && selection !== 'all') checkPartialExport(work);
  warnOfUnused(work, isPerFile, tableFile);

  const { bundles, outerInputs } = await files.shared.pack().catch(explainListing);
  const stdin = addedStdin(work);
  const times = await packMergedTimes(work);
  const objects = [...bundles.flatMap(fileSetsOf), stdin ?? []].flat().map((ref) => contents.object(ref));
  packing.parts.push({ label: 'shared files', contents: '', objects: objects.concat(times ?? []) });
  bundles.push(...(packed.bundles ?? []));
  const outdated = outerInputsVariable(outerInputsIn(job.env ?? {}));
  const env = Object.entries(job.env ?? {}).filter(([name]) => !Object.hasOwn(outdated, name));
  const roles = { ...job.fileRoles, each: source.each, csv: undefined, jsonl: undefined, [format]: tableFile };
  return {
    spec: {
      ...job,
      env: job.env && { ...Object.fromEntries(env), ...outerInputsVariable(outerInputs) },
      bundles: bundles.length === 0 ? undefined : bundles,
      fileTimes: times?.ref,
      fileRoles: Object.values(roles).some(Boolean) ? FileRoles.safeParse(roles).data : undefined,
      ...(table && { shards: { table } }),
      ...(stdin && { stdin: contents.object(stdin).ref }),
    },
    comparison: {
      shards: table && shards.changes,
      otherFiles: files.changes,
      moves: files.moves,
      shared: [...files.shared.entries().values()].flatMap(({ type, path }) => (type === 'folder' ? [] : path)),
      leftOut: dropped.flatMap(({ path }) => (files.added.has(files.placed(path)) ? [] : path)),
    },
  };
}

function explainListing(error: unknown): never {
  if (!(error instanceof FileSetError)) throw error;
  throw new GridError('BAD_SPEC', `the added files do not fit the earlier ones: ${error.message}`, { fix: 'rename or remove that file' });
}

/** Undefined if the earlier rows stay, because the grid has only those and not their file. */
async function packRows(
  { packing, earlier, contents, files, job }: Work,
  format: 'csv' | 'jsonl',
  name: string,
): Promise<ShardTable | undefined> {
  const entry = files.added.get(name) ?? files.shared.entries().get(name);
  if (entry?.type !== 'file') {
    if (!earlier.isSameSource || !earlier.keepsFiles)
      throw new GridError('NOT_FOUND', `${name} is not among the files`, { path: `shards.${format}`, fix: 'add it, or choose another' });
    if (earlier.selection !== 'all') throw noneSelected(earlier.selection);
    return undefined;
  }
  await files.shared.locate(name);
  // The coordinator cannot check a range of an object, and no agent will check the rows against their file.
  if ((await contents.join([entry])).sha256 !== entry.sha256)
    throw new GridError('HASH_MISMATCH', `the grid’s copy of ${name} is damaged`, { fix: 'add the file again' });
  const text = { name, bytes: chunksOf(await contents.read(entry)), warn: (warning: string) => packing.warnings.push(warning) };
  return (await packRowFile(packing, { ...job, shards: {} }, format, text)).table;
}

/** Undefined if the standard input stays as it was. */
function addedStdin({ packing, earlier, files }: Work): ObjectRef | undefined {
  const name = earlier.spec.fileRoles?.stdin;
  if (name === undefined || files.added.has(name)) return files.added.get(name ?? '');
  if (!earlier.keepsFiles)
    throw new GridError('NOT_FOUND', `the standard input ${name} is not among the files`, { fix: 'add a file of that name' });
  if (files.changes.new.length > 0)
    packing.warnings.push(`the standard input still comes from ${name}. To change it, add a file of that name`);
  return undefined;
}

/** The results of the shards that do not run again must stay in their bucket. */
function checkPartialExport({ packing, earlier, job: { buckets } }: Work): void {
  if (buckets?.out === undefined || buckets.out !== earlier.spec.buckets?.out) return;
  const fix = 'run all shards, or choose another prefix under “Buckets”';
  if (buckets.prune) throw new GridError('BAD_SPEC', `the job would delete the other shards’ results in ${buckets.out}`, { fix });
  packing.warnings.push(
    `shards are numbered from 0 again, and replace the files of the same name in ${buckets.out}. To avoid that, ${fix}`,
  );
}

/** Warns of added files that do not have the effect that the user may expect. */
function warnOfUnused({ packing, earlier, files }: Work, isPerFile: boolean, tableFile: string | undefined): void {
  const { spec, source, isSameSource, changed } = earlier;
  const fresh = files.changes.new;
  const differing = [...fresh, ...files.changes.changed];
  const warn = (names: readonly string[], text: string): void =>
    void (names.length > 0 && packing.warnings.push(`${listed(names)}: ${text}`));
  const baseNames = new Set(Array.from(files.shared.before.keys(), (name) => paths.basename(name)));
  warn(
    fresh.filter((name) => baseNames.has(paths.basename(name)) && !files.shared.isInInput(name)),
    'a file of that name in another folder is not replaced. To replace it, add the folder that has it',
  );
  if (earlier.selection === 'changed')
    warn(
      files.changes.changed.filter((name) => name !== tableFile),
      'a shard does not count as changed because a shared file has changed',
    );
  if (earlier.selection === 'changed' && (['script', 'env', 'conda'] as const).some((field) => changed.includes(field)))
    packing.warnings.push('a shard does not count as changed because the command or its environment has changed');
  const note = isSameSource ? fixedShardsNote(spec) : null;
  if (note !== null) warn(isPerFile || 'each' in spec.shards ? fresh : differing, note);
  if (source.each)
    warn(
      fresh.filter((name) => !files.shared.isInInput(name)),
      `no shard is added, because only ${listed(source.each)} gets one. Every shard can read the other files`,
    );
  if (tableFile !== undefined && !differing.includes(tableFile)) {
    const tables = differing.filter((name) => /\.([ct]sv|jsonl|ndjson|xlsx?)$/i.test(name));
    warn(
      tables,
      `the rows still come from ${tableFile}. Choose another file with ${fieldName(source.csv === undefined ? '--jsonl' : '--csv')}`,
    );
  }
  if (spec.stdin !== undefined && spec.fileRoles?.stdin === undefined)
    warn(differing, 'the standard input stays as before, because the job does not record which file it came from');
  if (spec.environment !== undefined && !changed.includes('conda')) {
    const namesPackages = (name: string): boolean =>
      spec.fileRoles?.packages?.includes(name) ?? /^(requirements.*|environment\.ya?ml|pyproject\.toml|package.*\.json)$/.test(name);
    warn(differing.filter(namesPackages), 'the packages stay as before. To change them, enter the file’s name under “Environment”');
  }
}

/** One list has the times of all files, so a job that keeps files without times gets none. */
async function packMergedTimes({ packing, earlier, contents, files, job }: Work): Promise<PackedObject | undefined> {
  const { fileTimes, bundles, shards } = earlier.spec;
  const keepsAny = earlier.keepsFiles && (bundles !== undefined || ('table' in shards && shards.table.placeFiles === true));
  // A captured job has times also with `cache`.
  if ((fileTimes === undefined && keepsAny) || (!takesFileTimes(job) && captureIn(job.env) === undefined)) return undefined;
  const [list] = fileTimes ? await contents.list(fileTimes) : [];
  const before = list?.type === 'file' ? FileTimes.parse(JSON.parse(await (await contents.read(list)).text())) : [];
  packing.times.clear();
  for (const [path, microseconds] of before) packing.times.set(path, microseconds / 1000);
  for (const [path, ms] of files.times) packing.times.set(path, ms);
  return packTimes(packing);
}
