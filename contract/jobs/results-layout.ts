import type { Entry } from '#runtime/files/file-entry.ts';
import { globMatcher, literalOf } from '#runtime/files/glob.ts';
import { foldedName, parentsOf } from '#runtime/files/relative-path.ts';

import type { ShardReport } from '../api/shard-reports.ts';

/**
 * The folder that `results` and `run` write, that a results archive contains, and that `verify` checks.
 *
 *   shard-000123     a shard's standard output; `result` for a merge shard, and `shard-000123.stdout` beside declared outputs
 *   small/a.mp4      a file of a result, at its own path, or below `shard-000123/` if that path is taken
 *   Berlin/1.png     a file that is named after its input `Berlin/1.jpg`, if another shard has a `1.png` too
 *   shard-000123.files/    in place of `shard-000123/`, if the standard output has that name
 *   shard-000123.failed/   the files that a failed shard left; no receipt covers them
 *   unverified/            the files that differ between the votes of a quorum
 *   session-1a2b3c4d/      the files of an earlier session that a later download would have replaced
 *   replaced-1a2b3c4d/     the user's own or edited files whose paths that job needed
 *   shards.json      each shard's input, outcome, usage and files
 *   receipts.json    the receipts of the shards that have a result, if the job was sealed
 *   partial.json     in place of the receipts, for a job that was stopped: which outputs are there and which are missing
 *   .corpgrid-*      the client's own: the records and receipts of earlier downloads, the receipts of the job's sources, and
 *                    downloads in progress
 */

/** The name of the folder, unless the user gives another. agent/sandbox/calls/capture.pl has it too. */
export const DEFAULT_OUT = 'results';

export const RECORDS = { shards: 'shards.json', receipts: 'receipts.json', partial: 'partial.json' } as const;
const HIDDEN_PREFIX = '.corpgrid-';
export const STAGING_PREFIX = `${HIDDEN_PREFIX}download-`;
/** The files of earlier jobs, as clients up to data format 8 listed them. */
export const KEPT_RECORD = `${HIDDEN_PREFIX}kept.json`;
export const EARLIER_FOLDER = `${HIDDEN_PREFIX}earlier`;
/** An empty marker file in a results folder that existed before the first download. Later jobs get that folder, also if it is otherwise empty. */
export const OUTPUT_FOLDER_RECORD = `${HIDDEN_PREFIX}output-folder`;
/** In a project: the former versions of files that `--apply` has deleted or replaced, in a folder for each job. */
export const REPLACED_FOLDER = `${HIDDEN_PREFIX}replaced-by-apply`;
export const SOURCE_PREFIX = `${HIDDEN_PREFIX}source-`;

/** Whether a file or folder with this name is one that the client keeps in a results folder or a project for itself. */
export function isClientRecord(name: string): boolean {
  const names = [EARLIER_FOLDER, KEPT_RECORD, OUTPUT_FOLDER_RECORD, REPLACED_FOLDER, `${HIDDEN_PREFIX}inputs`];
  return names.includes(name) || name.startsWith(STAGING_PREFIX) || name.startsWith(SOURCE_PREFIX);
}

/** The list of the objects that this job has read from buckets. */
export function importedName(job: string): string {
  return `${SOURCE_PREFIX}${job}.objects.json`;
}

export function shardName(shard: number): string {
  return `shard-${String(shard).padStart(6, '0')}`;
}

/** The place of a declared output of a failed shard. */
export function failedName(shard: number, path: string): string {
  return `${shardName(shard)}.failed/${path}`;
}

export function stdoutName(shard: number, isMerge: boolean): string {
  return isMerge ? 'result' : shardName(shard);
}

/** The name of a standard output that is the attachment of its result. */
export function attachedStdoutName(shard: number): string {
  return `${shardName(shard)}.stdout`;
}

export const UNVERIFIED_FOLDER = 'unverified';

/** The folder for those files of a shard whose paths are taken. `hasStdout`: its standard output is saved as `shardName`. */
export function shardFolder(shard: number, hasStdout: boolean): string {
  return `${shardName(shard)}${hasStdout ? '.files' : ''}`;
}

/** A file, link or folder of a result: `path` is its name in the shard's working directory, and `savedAs` its place in the folder. */
export type SavedEntry = Entry & { readonly savedAs: string };

/** The inputs that a shard has deleted. */
export interface Deletions {
  readonly deleted: readonly string[];
}

/** The fields of a report that shards.json has. */
export type ShardEntry = Omit<ShardReport, 'outputBase64' | 'outputPatterns' | 'progress'>;

export function shardEntryOf({ outputBase64: _bytes, outputPatterns: _patterns, progress: _progress, ...entry }: ShardReport): ShardEntry {
  if (entry.attachment === undefined) return entry;
  const { base64: _attached, ...attachment } = entry.attachment;
  return { ...entry, attachment };
}

/** The element of shards.json for a shard, what was written for it, and the inputs that it deleted. */
export function shardElement(
  job: string,
  entry: ShardEntry,
  stdout: string | undefined,
  saved: readonly SavedEntry[] | undefined,
  { deleted = [] }: Partial<Deletions> = {},
): object {
  const files: object[] = [];
  const links: object[] = [];
  const folders: object[] = [];
  for (const each of saved ?? []) {
    const { path, savedAs } = each;
    if (each.type === 'link') links.push({ path, savedAs, target: each.target });
    else if (each.type === 'folder') folders.push({ path, savedAs, mode: each.mode, isLink: each.isLink });
    else
      files.push({
        path,
        savedAs,
        size: each.size,
        sha256: each.sha256,
        executable: each.executable,
        mode: each.mode,
        isLink: each.isLink,
      });
  }
  const others = Object.entries({ links, folders, deleted }).filter(([, list]) => list.length > 0);
  return {
    ...entry,
    stdout,
    [entry.output === null ? 'failedFiles' : 'files']: saved && files,
    ...Object.fromEntries(others),
    job,
  };
}

/** The contents of partial.json. `outputs` are the names of the standard outputs, and `missing` the shards without a result. */
export function partialRecord(
  { id, name, state, reasons }: { readonly id: string; readonly name: string; readonly state: string; readonly reasons: readonly object[] },
  outputs: readonly string[],
  missing: readonly number[],
): string {
  return `${JSON.stringify({ job: id, name, state, reasons, outputs, missing }, null, 1)}\n`;
}

/** A job's name as a file name that needs no quoting in any shell. */
export function fileNameOf(name: string): string {
  return (
    name
      .replaceAll(/[^\p{L}\p{N}._-]+/gu, '-')
      .replace(/^[-.]+/, '')
      .slice(0, 60)
      .toWellFormed() || 'job'
  );
}

/** The folder for the results of each last step of a pipeline, by id. A single one needs none, and gets ''. */
export function lastStepFolders(last: readonly { readonly id: string; readonly name: string }[]): Map<string, string> {
  const taken = new Set<string>();
  return new Map(
    last.map(({ id, name }) => {
      let folder = fileNameOf(name);
      for (let n = 2; taken.has(foldedName(folder)); n++) folder = `${fileNameOf(name)}-${n}`;
      taken.add(foldedName(folder));
      return [id, last.length === 1 ? '' : folder];
    }),
  );
}

/** Returns a test of whether an output pattern matches a path or a folder above it. */
export function declaredBy(patterns: readonly string[]): (name: string) => boolean {
  if (patterns.some((pattern) => literalOf(pattern) === '')) return () => true;
  const matches = globMatcher(patterns);
  return (name) => [name, ...parentsOf(name)].some(matches);
}

/** Why the files cannot be the declared outputs, or null. A device chose the names. */
export function undeclaredOutput(names: readonly string[], patterns: readonly string[]): string | null {
  const isDeclared = declaredBy(patterns);
  const name = names.find((each) => !isDeclared(each));
  return name === undefined ? null : `${JSON.stringify(name)} matches none of the declared outputs`;
}

function isReserved(name: string): boolean {
  const [top = ''] = name.toLowerCase().split('/');
  return Object.values<string>(RECORDS).includes(top) || /^shard-\d{6,}(\.(failed|files|stdout))?$/.test(top) || isClientRecord(top);
}

/** An entry of a result, with the name under which a system can store it if that is not its path. */
type NamedEntry = Entry & { readonly name?: string };

/** The path to which a link at this path leads. A target has `..` only at its start (`linkProblem`). */
export function linkedPath(path: string, target: string): string {
  const names = target.split('/').filter((name) => name !== '' && name !== '.');
  const ups = names.lastIndexOf('..') + 1;
  return [...path.split('/').slice(0, -1 - ups), ...names.slice(ups)].join('/');
}

/**
 * Returns a test of whether another entry or a record collides with an entry, which then goes below its shard's folder. A link follows its
 * target there. Names with the same `keyOf` are one file.
 *
 * @param mergesEqual equal files and links of several shards are one, and do not collide
 */
export function entryCollisions(
  entries: readonly NamedEntry[],
  keyOf: (name: string) => string,
  mergesEqual: boolean,
): (entry: NamedEntry) => boolean {
  const nameOf = ({ name, path }: NamedEntry): string => name ?? path;
  const leaves = entries.filter(({ type }) => type !== 'folder');
  const distinct = mergesEqual ? [...new Map(leaves.map((entry) => [identityOf(entry), entry])).values()] : leaves;
  const files = new Map<string, number>();
  for (const key of distinct.map(nameOf).map(keyOf)) files.set(key, (files.get(key) ?? 0) + 1);
  const folderKeys = entries.flatMap((entry) => (entry.type === 'folder' ? `${keyOf(nameOf(entry))}/` : []));
  const folders = new Set([...files.keys(), ...folderKeys].flatMap(parentsOf));
  function collides(name: string): boolean {
    const key = keyOf(name);
    const count = (files.get(key) ?? 0) + Number(folders.has(key));
    return isReserved(name) || count > 1 || parentsOf(key).some((parent) => files.has(parent));
  }
  return (entry) => collides(nameOf(entry)) || (entry.type === 'link' && collides(linkedPath(nameOf(entry), entry.target)));
}

/** An accepted shard. `stdout` is the name under which its standard output is saved. */
export interface PlacingShard {
  readonly shard: number;
  readonly stdout?: string | undefined;
  /** The path of its input file, if it has one. */
  readonly file?: string | undefined;
  /** Tests a path of the shard's files. */
  readonly differs: (path: string) => boolean;
}

/** The place in the folder of the input `file` for an output that is named after that file. Null for any other, or an unsafe folder name. */
export function besideInput(file: string | undefined, name: string): string | null {
  const [, folder, stem = ''] = /^((?:[^./\\:*?"<>|\p{Cc}][^/\\:*?"<>|\p{Cc}]*(?<![. ])\/)+)([^/]+?)(?:\.[^./]*)?$/u.exec(file ?? '') ?? [];
  const words = (text: string): string => ` ${text.replaceAll(/[^\p{L}\p{N}]+/gu, ' ')} `;
  const base = name.slice(name.lastIndexOf('/') + 1);
  return folder !== undefined && words(base).includes(words(stem)) ? folder + name : null;
}

/** Returns a function that gives an entry's `plain` place, unless it collides, and the `own` one below its shard's folder. */
export function placesAmong(
  shards: readonly (PlacingShard & { readonly entries: readonly NamedEntry[] })[],
  keyOf: (name: string) => string,
  mergesEqual: boolean,
): (shard: PlacingShard, entry: NamedEntry) => { readonly plain: string; readonly collides: boolean; readonly own: string } {
  const among = (isUnverified: boolean) =>
    shards.flatMap(({ entries, differs }) => entries.filter(({ path }) => differs(path) === isUnverified));
  const differing = among(true);
  const verified = entryCollisions(among(false), keyOf, mergesEqual);
  const unverified = entryCollisions(differing, keyOf, mergesEqual);
  const reserved = new Set([...shards.map(({ stdout }) => stdout), differing.length > 0 && UNVERIFIED_FOLDER]);
  const isReservedTop = (name: string): boolean => reserved.has(name.split('/', 1)[0]?.toLowerCase());
  // A link must stay beside its target.
  const withLinks = new Set(shards.flatMap(({ shard, entries }) => (entries.some(({ type }) => type === 'link') ? shard : [])));
  function moved({ shard, file, differs }: PlacingShard, entry: NamedEntry): NamedEntry | null {
    const mayMove = entry.type === 'file' && !withLinks.has(shard) && !differs(entry.path) && verified(entry);
    const name = mayMove ? besideInput(file, entry.name ?? entry.path) : null;
    return name === null || isReservedTop(name) ? null : { ...entry, name };
  }
  const candidates = shards.flatMap((shard) => shard.entries.flatMap((entry) => moved(shard, entry) ?? []));
  const isTaken = entryCollisions(candidates.length === 0 ? [] : [...among(false), ...candidates], keyOf, false);
  return (placing, entry) => {
    const { shard, stdout, differs } = placing;
    const isUnverified = differs(entry.path);
    const name = entry.name ?? entry.path;
    const base = isUnverified ? `${UNVERIFIED_FOLDER}/` : '';
    const collides = isUnverified ? unverified(entry) : verified(entry) || isReservedTop(name);
    const own = `${base}${shardFolder(shard, stdout === shardName(shard))}/${name}`;
    const other = moved(placing, entry);
    return other?.name === undefined || isTaken(other)
      ? { plain: base + name, collides, own }
      : { plain: other.name, collides: false, own };
  };
}

function identityOf(entry: Entry): string {
  return JSON.stringify(entry.type === 'file' ? [entry.path, entry.sha256, entry.executable, entry.mode] : entry);
}

const MAX_NAMED_LOST = 10;

export function lostOutputsText(shards: Iterable<number>): string {
  const all = [...shards].sort((a, b) => a - b);
  const more = all.length > MAX_NAMED_LOST ? ` and ${all.length - MAX_NAMED_LOST} more` : '';
  return `the grid’s store has lost the ${all.length === 1 ? 'output of shard' : 'outputs of shards'} ${all.slice(0, MAX_NAMED_LOST).join(', ')}${more}`;
}

/** What to do about an output that the grid's store has lost. */
export function lostOutputFix(job: string): string {
  return `\`corpgrid retry ${job} --failed\` computes what is lost again; an admin can check the store with \`corpgrid objects verify\``;
}
