import { createHash } from 'node:crypto';
import { readdir, stat } from 'node:fs/promises';
import path from 'node:path';

import { isClientRecord, RECORDS, shardName } from '#contract/jobs/results-layout.ts';
import { Receipt } from '#contract/receipts/receipt.ts';
import type { ReceiptCheck } from '#contract/receipts/verify-receipt.ts';
import { FileSetError } from '#runtime/files/file-set.ts';
import { fileSetBytes } from '#runtime/files/file-set-disk.ts';
import { diskFile } from '#runtime/files/disk-file.ts';
import { storedPaths } from '#runtime/files/windows-names.ts';

import { keptFilesIn } from './folder-history.ts';
import { keyOf } from './place-outputs.ts';
import { type SavedShard, savedShardsIn, STDOUT_NAME, stdoutNameOf } from './results-folder.ts';

type SavedFile = NonNullable<SavedShard['files']>[number];

const outputCheck = (ok: boolean, detail: string): ReceiptCheck => ({ name: 'output-file', ok, detail });

async function sha256Of(bytes: AsyncIterable<Uint8Array>): Promise<string> {
  const hash = createHash('sha256');
  for await (const chunk of bytes) hash.update(chunk);
  return hash.digest('hex');
}

/** Checks the files of a results folder against receipts. shards.json is not signed: it only says which files to hash. */
export class ResultsCheck {
  readonly #folder: string;
  readonly #declared: ReadonlyMap<number, readonly SavedFile[]>;
  /** Paths that a receipt has claimed, whether or not their contents matched. */
  readonly #claimed = new Set<string>();

  private constructor(folder: string, declared: ReadonlyMap<number, readonly SavedFile[]>) {
    this.#folder = folder;
    this.#declared = declared;
  }

  static async of(folder: string): Promise<ResultsCheck> {
    const declared = new Map<number, readonly SavedFile[]>();
    try {
      for await (const { shard, files } of savedShardsIn(folder)) if (files !== undefined) declared.set(shard, files);
    } catch {
      // Clients of data format 1 wrote no such file. Without it, the check of each declared output fails.
    }
    return new ResultsCheck(folder, declared);
  }

  /** Whether the shard's files have the bytes that its receipt proves. Null: the document is not a shard's receipt. */
  async output(document: unknown): Promise<ReceiptCheck | null> {
    const receipt = Receipt.safeParse(document).data;
    if (receipt === undefined) return null;
    const files = this.#declared.get(receipt.leaf.shard);
    return files === undefined ? this.#stdout(receipt) : this.#files(receipt, files);
  }

  /** Files that look like outputs and that none of the checked receipts covers. */
  async unproven(): Promise<string[]> {
    const entries = await readdir(this.#folder, { withFileTypes: true });
    const stdouts = entries.flatMap((entry) => (!entry.isDirectory() && STDOUT_NAME.test(entry.name) ? entry.name : []));
    const declared = [...this.#declared.values()].flat().map(({ savedAs }) => savedAs);
    const outputs = new Set(stdouts);
    for await (const { savedAs } of keptFilesIn(this.#folder)) outputs.delete(savedAs);
    return [...new Set([...outputs, ...declared])].filter((name) => !this.#claimed.has(name)).sort();
  }

  /** The other files of a folder with declared outputs. They may be the user's own, so they are not an error. */
  async others(): Promise<string[]> {
    if (this.#declared.size === 0) return [];
    const known = new Set([...Object.values(RECORDS), ...(await this.unproven()), ...this.#claimed].map(keyOf));
    const entries = await readdir(this.#folder, { withFileTypes: true, recursive: true });
    return entries
      .filter((entry) => !entry.isDirectory())
      .map(({ parentPath, name }) => path.relative(this.#folder, path.join(parentPath, name)).replaceAll(path.sep, '/'))
      .filter((name) => !known.has(keyOf(name)) && !isClientRecord(name))
      .sort();
  }

  async #stdout(receipt: Receipt): Promise<ReceiptCheck> {
    const { output } = receipt.leaf;
    const name = stdoutNameOf(receipt);
    this.#claimed.add(name);
    const file = path.join(this.#folder, name);
    const there = await stat(file).catch(() => null);
    if (there === null || there.isDirectory()) return outputCheck(false, 'the folder has no file of this shard');
    const isProven = there.size === output.size && (await sha256Of(diskFile(file, there.size).read(0, there.size))) === output.sha256;
    return outputCheck(isProven, `${name} ${isProven ? 'is' : 'is not'} the accepted output`);
  }

  async #files({ leaf }: Receipt, files: readonly SavedFile[]): Promise<ReceiptCheck> {
    for (const { savedAs } of files) this.#claimed.add(savedAs);
    // The folder may come from another system. The rules of one must explain all names, or two files could be exchanged.
    const paths = files.map((file) => file.path);
    const misplacedOn = (system: string): SavedFile | undefined => {
      const stored = storedPaths(paths, system);
      return files.find((file) => ![stored(file.path), `${shardName(leaf.shard)}/${stored(file.path)}`].includes(file.savedAs));
    };
    const misplaced = misplacedOn('linux') && misplacedOn('darwin') && misplacedOn('win32');
    if (misplaced) return outputCheck(false, `${misplaced.savedAs} is not the expected path of ${misplaced.path}`);
    for (const { savedAs, size } of files) {
      const there = await stat(path.join(this.#folder, savedAs)).catch(() => null);
      if (there === null) return outputCheck(false, `${savedAs} is missing`);
      if (!there.isFile() || there.size !== size) return outputCheck(false, `${savedAs} is not the accepted output`);
    }
    const places = new Map(files.map((file) => [file.path, file.savedAs]));
    const entries = files.map(({ savedAs: _savedAs, ...file }) => ({ type: 'file', ...file }) as const);
    const hash = createHash('sha256');
    let reading = 'shards.json';
    try {
      for await (const chunk of fileSetBytes(entries, (entry) => path.join(this.#folder, (reading = places.get(entry.path) ?? ''))))
        hash.update(chunk);
    } catch (error) {
      return outputCheck(false, `${reading} ${error instanceof FileSetError ? 'is not the accepted output' : 'cannot be read'}`);
    }
    const isProven = hash.digest('hex') === leaf.output.sha256;
    return outputCheck(
      isProven,
      `the files that shards.json lists for shard ${leaf.shard} ${isProven ? 'are' : 'are not'} the accepted outputs`,
    );
  }
}
