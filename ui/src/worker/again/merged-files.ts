import type { JobFiles } from '#contract/api/retry.ts';
import { outerInputsIn } from '#contract/data/outer-inputs.ts';
import { localViewIn, STAND_INS } from '#contract/environments/capture.ts';
import { type FileRoles, OUTSIDE } from '#contract/jobs/spec/file-roles.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import type { TableRow } from '#contract/jobs/shard-table.ts';
import { MIB } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { path as paths, sha256Of } from '#runtime/files/file-platform.ts';
import { describeFile } from '#runtime/files/file-set-disk.ts';
import type { Entry, FileEntry } from '#runtime/files/file-entry.ts';
import { globMatcher } from '#runtime/files/glob.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { listed } from '#sdk/client/pack/amounts.ts';
import { excludedBy } from '#sdk/client/pack/excluded.ts';
import type { Packing } from '#sdk/client/pack/packing.ts';
import { byPath, REASONS } from '#sdk/client/pack/walk-files.ts';
import { walkTree } from '#sdk/client/pack/walk-tree.ts';
import { namedFiles } from '#sdk/client/pack/workdir/named-files.ts';
import { withholdSecrets } from '#sdk/client/pack/workdir/withhold.ts';

import type { DroppedFile } from '../../platform/mounted-files.ts';
import { noChanges, type Selection, type ShardInput } from './derive-shards.ts';
import type { FileContents } from './file-contents.ts';
import { findMoves, movedPath } from './place-added.ts';
import { listingOf, SharedFiles } from './shared-files.ts';

/** The limit of a default working directory. Earlier inputs that lose their shard pass through the browser on their way into it. */
const MAX_UNMATCHED_BYTES = 100 * MIB;
const EMPTY = { size: 0, sha256: sha256Of(new Uint8Array()) };

/** What the form says about the files of a repeated job. */
export interface FileOrder {
  readonly spec: JobSpec;
  readonly bundles: JobFiles['bundles'];
  readonly source: Pick<FileRoles, 'each' | 'csv' | 'jsonl'>;
  /** The user has not changed the source of the shards. */
  readonly isSameSource: boolean;
  readonly keepsFiles: boolean;
  readonly movesFiles: boolean;
  readonly selection: Selection;
}

/** What the new job asks for. Its `inputs` are sent even if they look secret. */
type Wanted = Pick<JobSpec, 'run' | 'env' | 'outputs'> & { readonly inputs: readonly string[] };

/** The earlier job's files with the added ones. Each is shared, belongs to shards, or is only read for its role. */
export class MergedFiles {
  readonly shared: SharedFiles;
  /** Of the files that are shared or only read. */
  readonly changes = noChanges();
  readonly added = new Map<string, FileEntry>();
  readonly times = new Map<string, number>();
  /** The moves that fit the added files, also if the user has declined them. */
  moves = new Map<string, string>();
  readonly #packing: Packing;
  readonly #order: FileOrder;
  readonly #contents: FileContents;
  /** The rows of the earlier shards' files and folders. */
  readonly #rows: ReadonlyMap<string, TableRow>;
  readonly #rowFolders: ReadonlyMap<string, readonly string[]>;
  /** The entries of those rows, except for folders that need not be listed. */
  readonly #own = new Map<string, Entry>();
  /** The paths of the added files, and the folders above them. */
  #touched = new Set<string>();
  readonly #matchesFile: (path: string) => boolean;
  readonly #matchesFolder: (path: string) => boolean;

  constructor(packing: Packing, order: FileOrder, contents: FileContents, placedRows: readonly TableRow[]) {
    this.#packing = packing;
    this.#order = order;
    this.#contents = contents;
    this.#rows = new Map(placedRows.map((row) => [row.path ?? '', row]));
    this.#rowFolders = Map.groupBy(this.#rows.keys(), (path) => paths.dirname(path));
    this.shared = new SharedFiles(order.bundles, outerInputsIn(order.spec.env ?? {}), contents);
    const { each = [] } = order.source;
    this.#matchesFile = globMatcher(each.filter((pattern) => !pattern.endsWith('/')));
    this.#matchesFolder = globMatcher(each.filter((pattern) => pattern.endsWith('/')));
  }

  /** The path in the job of a dropped file. */
  placed(path: string): string {
    return this.#order.movesFiles ? movedPath(path, this.moves) : path;
  }

  /** Adds the files, which must also be in the folder of the packing, and returns the inputs of all shards in their order. */
  async merge(dropped: readonly DroppedFile[], job: Wanted): Promise<ShardInput[]> {
    const { spec, source, isSameSource, keepsFiles } = this.#order;
    const { csv, jsonl, stdin, packages = [] } = spec.fileRoles ?? {};
    const view = localViewIn(spec.env);
    const withRole = [...(isSameSource ? [csv, jsonl] : []), stdin, ...packages].filter((name) => name !== undefined);
    const known = new Set([...this.shared.before.keys(), ...this.#rows.keys(), ...withRole]);
    const names = dropped.map(({ path }) => path);
    this.moves = findMoves(names, { known, patterns: source.each ?? [], getsShard: (path) => this.#shardsOf(path).length > 0 });

    this.#touched = new Set(names.flatMap((name) => parentsOf(`${this.placed(name)}/`)));
    const inputs: ShardInput[] = [];
    for (const [path, { data = EMPTY, extract, executable = false, mode }] of this.#rows) {
      if (!extract) this.#own.set(path, { type: 'file', path, size: data.size, sha256: data.sha256, executable, mode });
      else if (!isSameSource || this.#touched.has(path))
        for (const entry of await this.#contents.list(data)) this.#own.set(entry.path, entry);
      else if (keepsFiles) inputs.push({ ...data, path, extract });
    }
    await this.#add(dropped, withRole, job);
    for (const path of keepsFiles ? [] : [...this.shared.before.keys(), ...this.#own.keys()]) {
      if (this.added.has(path)) continue;
      this.shared.remove(path);
      if (view !== undefined) this.shared.remove(`${STAND_INS}${view.workdir}/${path}`);
      if (!this.#own.delete(path)) this.changes.removed.push(path);
    }
    for (const [path, { type }] of this.shared.entries()) if (type === 'file' && !this.added.has(path)) this.changes.unchanged.push(path);
    if (!isSameSource) this.#shareUnmatched();
    await this.#assignShared();
    if (view !== undefined) this.#shareWithListedFolders();
    return [...inputs, ...(await this.#ownInputs())].sort(byPath);
  }

  /** The paths of the shards that have this file: its own, and those of matching folders above it. */
  #shardsOf(path: string, type: Entry['type'] = 'file'): string[] {
    const { isSameSource } = this.#order;
    // A shared file from another folder may match a pattern that was never applied to it. Others may have been skipped.
    const wasSkipped = (shard: string): boolean => this.shared.isInInput(path) || this.#rowFolders.has(paths.dirname(shard));
    const mayMatch = (shard: string): boolean =>
      isSameSource && this.shared.before.has(path) ? this.#touched.has(shard) && wasSkipped(shard) : !path.startsWith(OUTSIDE);
    const isShard = (name: string, isFolder: boolean): boolean =>
      (isSameSource && this.#rows.has(name) && (this.#rows.get(name)?.extract ?? false) === isFolder) ||
      (mayMatch(name) && (isFolder ? this.#matchesFolder(name) : this.#matchesFile(name)));
    const isOwnShard = type !== 'link' && isShard(path, type === 'folder');
    return [...parentsOf(path).filter((folder) => isShard(folder, true)), ...(isOwnShard ? [path] : [])];
  }

  async #add(dropped: readonly DroppedFile[], withRole: readonly string[], job: Wanted): Promise<void> {
    const packing = this.#packing;
    const { csv, jsonl, each = [] } = this.#order.source;
    const tree = await walkTree(packing, packing.folder, { prefix: '', isFiltered: true, isSentOtherwise: () => false, check() {} });
    const unfiltered = new Set([...tree.files.map(({ path }) => path), ...namedFiles(packing.folder, job)]);
    const filtered = new Map(packing.leftOut.splice(0).map((entry) => [entry.path.replace(/\/$/, ''), entry]));
    const isExcluded = excludedBy(this.#order.spec.fileRoles?.exclude);
    for (const { path: name, file } of dropped) {
      const path = this.placed(name);
      const hasRole = withRole.includes(path) || name === (csv ?? jsonl);
      if (isExcluded(path) && !hasRole) {
        packing.leftOut.push({ path: name, reason: 'is excluded by the earlier job' });
        continue;
      }
      if (this.added.has(path)) throw new GridError('BAD_SPEC', `two added files would both be ${path}`, { fix: 'remove one of them' });
      const before = this.#own.get(path) ?? this.shared.before.get(path);
      const getsShard = this.#shardsOf(path).length > 0;
      const isInput = hasRole || this.shared.isInInput(path) || job.inputs.includes(name);
      const reasons = [...parentsOf(name), name].flatMap((part) => filtered.get(part) ?? []);
      const isDownloaded = reasons.some(({ reason }) => reason === REASONS.results) && !each.some((glob) => glob.startsWith('results/'));
      if (before === undefined && !isInput && (isDownloaded || !(getsShard || unfiltered.has(name)))) {
        packing.leftOut.push(...reasons);
        continue;
      }
      packing.step = `reading ${name}`;
      await packing.pause();
      const location = paths.join(packing.folder, name);
      const entry = await describeFile(location, path);
      // A browser does not know a file's mode.
      if (before?.type === 'file') Object.assign(entry, { executable: before.executable, mode: before.mode });
      const isEqual = before?.type === 'file' && before.sha256 === entry.sha256;
      const found = { size: entry.size, executable: entry.executable, path: name, location, modifiedMs: file.lastModified };
      if (!isEqual && !isInput && !getsShard && (await withholdSecrets(packing, [found])).size > 0) continue;
      this.added.set(path, entry);
      this.times.set(path, file.lastModified);
      this.#contents.local.set(entry.sha256, file);
      const isShared = this.shared.replace(entry);
      if (getsShard || this.#own.has(path)) this.#own.set(path, entry);
      else if (!isShared && !withRole.includes(path)) this.shared.add(entry);
      if (isShared || !getsShard) this.changes[isEqual ? 'unchanged' : before || withRole.includes(path) ? 'changed' : 'new'].push(path);
    }
  }

  /** With another source, files that lose their shard join the working directory, as they would with the CLI. */
  #shareUnmatched(): void {
    const shared = this.shared.entries();
    const unmatched = [...this.#own.values()].filter(({ path, type }) => this.#shardsOf(path, type).length === 0 && !shared.has(path));
    if (unmatched.reduce((sum, entry) => sum + (entry.type === 'file' ? entry.size : 0), 0) <= MAX_UNMATCHED_BYTES)
      for (const entry of unmatched) this.shared.add(entry);
    else this.#packing.warnings.push(`too large to give to every shard, and so left out: ${listed(unmatched.map(({ path }) => path))}`);
  }

  /** Gives shared files to the shards that they match, unless those stay as they were. */
  async #assignShared(): Promise<void> {
    for (const [path, entry] of this.shared.entries()) {
      const isDerived = (shard: string): boolean => !this.#order.isSameSource || !this.#rows.has(shard);
      if (!this.#shardsOf(path, entry.type).some(isDerived)) continue;
      await this.shared.locate(path);
      this.shared.remove(path, { keepsInputs: true });
      this.#own.set(path, entry);
    }
  }

  /** If a trial has read all inputs of a folder, every shard has all of them. A new input in that folder is then shared too. */
  #shareWithListedFolders(): void {
    const shared = new Set([...this.shared.before.keys()].flatMap((path) => parentsOf(`${path}/`)));
    const whole = new Set([...this.#rowFolders].flatMap(([folder, rows]) => (rows.every((row) => shared.has(row)) ? folder : [])));
    const present = this.shared.entries();
    for (const [path, entry] of this.#own)
      if (!present.has(path) && this.#shardsOf(path).some((shard) => whole.has(paths.dirname(shard)))) this.shared.add(entry);
  }

  async #ownInputs(): Promise<ShardInput[]> {
    const members = [...this.#own.values()].flatMap((entry) => this.#shardsOf(entry.path, entry.type).map((shard) => ({ shard, entry })));
    const inputs: ShardInput[] = [];
    for (const [path, group] of Map.groupBy(members, ({ shard }) => shard)) {
      const file = this.#own.get(path);
      if (file?.type === 'file') inputs.push(file);
      else inputs.push({ ...(await this.#contents.fileSet(listingOf(group.map(({ entry }) => entry)))), path, extract: true });
    }
    return inputs;
  }
}
