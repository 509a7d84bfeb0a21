import { createHash } from 'node:crypto';
import { lstat, readdir, readlink } from 'node:fs/promises';
import path from 'node:path';

import { unverifiedTest } from '#contract/api/shard-reports.ts';
import { attachedStdoutName, besideInput, isClientRecord, RECORDS, shardFolder, UNVERIFIED_FOLDER } from '#contract/jobs/results-layout.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { deliveredAttachment, Receipt } from '#contract/receipts/receipt.ts';
import type { ReceiptCheck } from '#contract/receipts/verify-receipt.ts';
import { diskFile } from '#runtime/files/disk-file.ts';
import type { ResultEntry } from '#runtime/files/file-entry.ts';
import { FileSetError, sortEntries } from '#runtime/files/file-set.ts';
import { fileSetBytes } from '#runtime/files/file-set-disk.ts';
import { storedPaths } from '#runtime/files/windows-names.ts';

import { earlierReceiptsOf, type FolderHistory, historyOf, type RecordedShard, REPLACED_FILES, writtenFor } from './folder-history.ts';
import { keyOf } from './place-outputs.ts';
import { STDOUT_NAME, stdoutNameOf } from './results-folder.ts';

const outputCheck = (ok: boolean, detail: string): ReceiptCheck => ({ name: 'output-file', ok, detail });

async function sha256Of(bytes: AsyncIterable<Uint8Array>): Promise<string> {
  const hash = createHash('sha256');
  for await (const chunk of bytes) hash.update(chunk);
  return hash.digest('hex');
}

/** Checks the files of a results folder against receipts. Its other records are not signed: they only say which files to hash. */
export class ResultsCheck {
  readonly #folder: string;
  readonly #history: FolderHistory;
  readonly #latest: ReadonlyMap<number, RecordedShard>;
  /** By job and index. */
  readonly #earlier: ReadonlyMap<string, RecordedShard>;
  /** The place of each content that a download wrote, by its SHA-256. */
  readonly #places: ReadonlyMap<string | null | undefined, string>;
  /** The latest download has only files, because the standard outputs were printed. */
  readonly #lacksStdouts: boolean;
  /** Paths that a receipt has claimed, whether or not their contents matched. */
  readonly #claimed = new Set<string>();
  /** Files of earlier jobs that a receipt can no longer prove, because the user has changed another file of their shard. */
  readonly #unprovable = new Set<string>();

  private constructor(folder: string, history: FolderHistory) {
    const { earlier, latest } = history;
    this.#folder = folder;
    this.#history = history;
    this.#latest = new Map(latest.map((each) => [each.shard, each]));
    this.#earlier = new Map(earlier.filter(({ isSealed }) => isSealed).map((each) => [`${each.job} ${each.shard}`, each]));
    this.#places = new Map([...earlier, ...latest].flatMap(writtenFor).map(({ sha256, savedAs }) => [sha256, savedAs]));
    this.#lacksStdouts = latest.some(({ files }) => files) && !latest.some(({ stdout = '' }) => STDOUT_NAME.test(stdout));
  }

  static async of(folder: string): Promise<ResultsCheck> {
    // Without intact records, the check of each file set fails.
    return new ResultsCheck(folder, await historyOf(folder).catch(() => ({ earlier: [], latest: [] })));
  }

  /** The earlier jobs that still have files here, each with the path of its receipts. */
  earlierJobs(): Map<string, string> {
    return new Map(Array.from(this.#earlier.values(), ({ job }) => [job, path.join(this.#folder, earlierReceiptsOf(job))]));
  }

  /**
   * Whether the shard's files have the bytes that its receipt proves. Null: the document is not a shard's receipt, or there is nothing to check.
   *
   * @param earlierJob one of `earlierJobs`. Default: the receipt is one of the latest download
   */
  async output(document: unknown, earlierJob?: string): Promise<ReceiptCheck | null> {
    const receipt = Receipt.safeParse(document).data;
    if (receipt === undefined) return null;
    const { shard, output, votes } = receipt.leaf;
    const saved = earlierJob === undefined ? this.#latest.get(shard) : this.#earlier.get(`${earlierJob} ${shard}`);
    if (saved === undefined && earlierJob !== undefined) return null;
    const attachment = deliveredAttachment(votes);
    const checks: (ReceiptCheck | null)[] = [];
    const isOutputFiles = saved?.files !== undefined && saved.attachment?.kind !== 'files';
    if (saved?.files === undefined) {
      if (attachment !== undefined) return outputCheck(false, 'shards.json lists no files for this shard');
    } else if (isOutputFiles) checks.push(await this.#files(saved, output, undefined));
    else checks.push(await this.#files(saved, attachment?.ref, attachment?.isUnverified || undefined));

    const name = isOutputFiles ? attachedStdoutName(shard) : stdoutNameOf(receipt);
    const isExpected = earlierJob === undefined && !isOutputFiles && !this.#lacksStdouts;
    if (isExpected || (saved?.stdout === name && saved.gone?.includes(name) !== true))
      checks.push(await this.#stdout(name, isOutputFiles ? attachment?.ref : output));
    return checks.find((check) => check?.ok === false) ?? checks[0] ?? null;
  }

  /** Files that look like outputs and that none of the checked receipts covers. */
  async unproven(): Promise<string[]> {
    const { earlier, latest } = this.#history;
    const entries = await readdir(this.#folder, { withFileTypes: true });
    const outputs = new Set(entries.flatMap((entry) => (!entry.isDirectory() && STDOUT_NAME.test(entry.name) ? entry.name : [])));
    for (const { savedAs } of earlier.flatMap(writtenFor)) outputs.delete(savedAs);
    for (const shard of [...this.#earlier.values(), ...latest].filter(({ output }) => output !== null))
      for (const { savedAs } of writtenFor(shard)) outputs.add(savedAs);
    return [...outputs].filter((name) => !this.#claimed.has(name) && !this.#unprovable.has(name)).sort();
  }

  /** The other files of a folder that has more than standard outputs. They may be the user's own, so they are not an error. */
  async others(): Promise<string[]> {
    if (this.#history.earlier.length === 0 && !this.#history.latest.some(({ files }) => files)) return [];
    const known = new Set([...Object.values(RECORDS), ...(await this.unproven()), ...this.#claimed].map(keyOf));
    const names: string[] = [];
    // A recursive `readdir` would follow links.
    for (const folders = ['']; folders.length > 0;) {
      const parent = folders.pop() ?? '';
      for (const entry of await readdir(path.join(this.#folder, parent), { withFileTypes: true }).catch(() => [])) {
        const name = path.posix.join(parent, entry.name);
        if (!isClientRecord(name)) (entry.isDirectory() ? folders : names).push(name);
      }
    }
    return names.filter((name) => !known.has(keyOf(name))).sort();
  }

  async #stdout(name: string, signed: ObjectRef | undefined): Promise<ReceiptCheck> {
    this.#claimed.add(name);
    const file = path.join(this.#folder, name);
    const there = await lstat(file).catch(() => null);
    if (there?.isFile() !== true) return outputCheck(false, 'the folder has no file of this shard');
    const isProven = there.size === signed?.size && (await sha256Of(diskFile(file, there.size).read(0, there.size))) === signed.sha256;
    return outputCheck(isProven, `${name} ${isProven ? 'is' : 'is not'} the accepted output`);
  }

  async #files(saved: RecordedShard, signed: ObjectRef | undefined, unverified: true | undefined): Promise<ReceiptCheck | null> {
    const { shard, files = [], links = [], folders = [], deleted = [] } = saved;
    const gone = new Set(saved.gone);
    const all = [...files, ...links, ...folders];
    const present = all.filter(({ savedAs }) => !gone.has(savedAs)).map(({ savedAs }) => savedAs);
    const statsOf = (name: string) => lstat(path.join(this.#folder, name)).catch(() => null);
    const places = new Map<string, string>();
    for (const { path: name, savedAs, sha256 } of files) {
      const copy = this.#places.get(sha256) ?? `${REPLACED_FILES}/${sha256}`;
      places.set(name, gone.has(savedAs) ? copy : savedAs);
      if (!gone.has(savedAs) || (await statsOf(copy)) !== null) continue;
      for (const each of present) this.#unprovable.add(each);
      return null;
    }
    for (const name of present) this.#claimed.add(name);

    // The folder may come from another system. The rules of one must explain all names, or two files could be exchanged.
    const paths = all.map((entry) => entry.path);
    const prefixes = ['', `${shardFolder(shard, false)}/`, `${shardFolder(shard, true)}/`];
    const differs = unverifiedTest({ unverified, agreed: saved.attachment?.agreed });
    const baseOf = (name: string): string => (differs(name) ? `${UNVERIFIED_FOLDER}/` : '');
    const misplacedOn = (system: string): (typeof all)[number] | undefined => {
      const stored = storedPaths(paths, system);
      const others = all.filter((entry) => entry.savedAs !== besideInput(saved.input?.file, stored(entry.path)));
      return others.find((entry) => !prefixes.some((prefix) => entry.savedAs === baseOf(entry.path) + prefix + stored(entry.path)));
    };
    const misplaced = misplacedOn('linux') && misplacedOn('darwin') && misplacedOn('win32');
    if (misplaced) return outputCheck(false, `${misplaced.savedAs} is not the expected path of ${misplaced.path}`);
    for (const entry of all.filter(({ savedAs }) => !gone.has(savedAs))) {
      const there = await statsOf(entry.savedAs);
      if (there === null) return outputCheck(false, `${entry.savedAs} is missing`);
      const target = there.isSymbolicLink() ? await readlink(path.join(this.#folder, entry.savedAs)) : undefined;
      const isFile = 'size' in entry && there.isFile() && there.size === entry.size;
      const fits = 'target' in entry ? target?.replaceAll(path.sep, '/') === entry.target : 'size' in entry ? isFile : there.isDirectory();
      if (!fits) return outputCheck(false, `${entry.savedAs} is not the accepted output`);
    }

    const entries = sortEntries<ResultEntry>([
      ...files.map((file) => ({ type: 'file', ...file }) as const),
      ...links.map((link) => ({ type: 'link', ...link }) as const),
      ...folders.map((folder) => ({ type: 'folder', ...folder }) as const),
      ...deleted.map((name) => ({ type: 'deleted', path: name }) as const),
    ]);
    let reading = 'shards.json';
    try {
      const hash = await sha256Of(fileSetBytes(entries, (entry) => path.join(this.#folder, (reading = places.get(entry.path) ?? ''))));
      const isProven = hash === signed?.sha256;
      return outputCheck(
        isProven,
        `the files that shards.json lists for shard ${shard} ${isProven ? 'are' : 'are not'} the accepted outputs`,
      );
    } catch (error) {
      return outputCheck(false, `${reading} ${error instanceof FileSetError ? 'is not the accepted output' : 'cannot be read'}`);
    }
  }
}
