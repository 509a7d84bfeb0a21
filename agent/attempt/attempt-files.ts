import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { open, rm } from 'node:fs/promises';
import path from 'node:path';

import type { BundleCache } from '#agent/bundle/bundle-cache.ts';
import { inputRoom } from '#agent/bundle/disk-room.ts';
import { isListed } from '#agent/bundle/fetch-listed.ts';
import { appendObject } from '#agent/bundle/fetch-object.ts';
import { inputParts } from '#agent/bundle/input-parts.ts';
import { attachmentPath, partsOf, removeOutput } from '#agent/bundle/output-parts.ts';
import { ownInputs } from '#agent/bundle/packed-inputs.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import { describeUpload } from '#agent/bundle/upload-file.ts';
import type { DriverResult } from '#agent/drivers/driver.ts';
import { syncFile } from '#runtime/os/durable-file.ts';
import type { AttemptSpec, VoteMessage } from '#contract/agent/agent-link.ts';
import type { VoteObjects } from '#contract/agent/vote-objects.ts';
import { INLINE_LIMIT, fenceText } from '#contract/primitives.ts';
import { SMALL_FILE_BYTES } from '#runtime/files/small-files.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import { MAX_BATCH_BYTES, totalSize } from '#runtime/chunks/object-batch.ts';
import { diskOf } from '#runtime/os/disk-space.ts';
import { removeLargeTree } from '#runtime/os/remove-tree.ts';

/** `bytes`: the output itself, if it is small enough to travel in the vote. */
type Output = Pick<VoteMessage, 'output' | 'bytes'>;

/** Whether the attempt's input and output can go through pipes, so that it needs no folder. A command's stdin must be a seekable file. */
function needsNoFiles({ kind, input, inputList, framed, checkpoint, process }: AttemptSpec): boolean {
  if (inputList !== undefined || framed || checkpoint !== undefined) return false;
  const isInline = (): boolean => input.every(({ bytes, sha256 }) => bytes !== undefined && sha256Hex(bytes) === sha256);
  if (kind === 'wasm') return isInline();
  if (process?.argv === undefined || (process.worker === undefined ? input.some(({ size }) => size > 0) : !isInline())) return false;
  return (process.outputs ?? process.file ?? process.fileSet ?? process.build) === undefined;
}

/** The input and output of one attempt on the disk. */
export class AttemptFiles {
  readonly folder: string;
  readonly isPiped: boolean;
  readonly inputPath: string;
  readonly outputPath: string;
  readonly attachmentPath: string | undefined;
  /** What a failed attempt leaves here is uploaded: a file set, or with `ShardFailure.keptStdout` its stdout. */
  readonly failedPath: string | undefined;
  /** Holds the home folder of a model server. */
  readonly serverFolder: string;
  readonly #isServer: boolean;
  #hasFilesOnDisk: boolean;
  /** With both, the folder has only a few small files, and is removed with synchronous calls. */
  readonly #hasSmallInputs: boolean;
  #hasSmallOutput = false;

  constructor(command: AttemptSpec, workFolder: string) {
    this.folder = path.join(workFolder, fenceText(command.fence));
    this.isPiped = needsNoFiles(command);
    this.inputPath = path.join(this.folder, 'input');
    const pathOf = (name: string): string => (this.isPiped ? `${this.folder}.${name}` : path.join(this.folder, name));
    const returnsFiles = (command.process?.outputs ?? command.process?.changes) !== undefined;
    this.outputPath = pathOf('output');
    this.attachmentPath = returnsFiles ? attachmentPath(this.outputPath) : undefined;
    this.failedPath = returnsFiles ? pathOf('failed') : undefined;
    this.#hasFilesOnDisk = !this.isPiped;
    const { process, checkpoint, inputList } = command;
    this.serverFolder = `${this.folder}-server`;
    this.#isServer = process?.server !== undefined;
    const hasFurtherFiles = (checkpoint ?? inputList ?? process?.fileSet ?? process?.build ?? process?.session) !== undefined;
    this.#hasSmallInputs = !hasFurtherFiles && totalSize(ownInputs(command)) <= MAX_BATCH_BYTES;
  }

  /** Makes the folder and concatenates the input parts, each preceded by its length if the command is `framed`. */
  async writeInput(command: AttemptSpec, transfer: Transfer, bundles: Pick<BundleCache, 'download'>): Promise<void> {
    const { folder, inputPath } = this;
    mkdirSync(folder, { mode: 0o700 });
    if (command.input.length === 0 && command.inputList === undefined) return writeFileSync(inputPath, '', { flag: 'wx', mode: 0o600 });
    const [only] = command.input.length === 1 && !command.framed ? command.input : [];
    if (only !== undefined && (isListed(only, transfer) || (only.size <= SMALL_FILE_BYTES && command.inputList === undefined)))
      return bundles.download(inputPath, only, transfer);
    const file = await open(inputPath, 'wx', 0o600);
    const checkRoom = inputRoom(command, () => diskOf(folder));
    try {
      for await (const part of inputParts(command, path.join(folder, 'inputs'), transfer)) {
        await checkRoom(part);
        if (command.framed) {
          const length = Buffer.alloc(4);
          length.writeUInt32LE(part.size);
          await file.writeFile(length);
        }
        await appendObject(part, file, transfer);
      }
    } finally {
      await file.close();
    }
  }

  /** Call it after the run. The driver writes a large piped output to a file, which `remove` must then delete. */
  recordResult(result: DriverResult): void {
    const written = result.ok ? [result, result.attachment ?? []].flat() : [];
    this.#hasFilesOnDisk ||= result.ok ? written.some(({ bytes }) => bytes === undefined) : this.failedPath !== undefined;
    this.#hasSmallOutput = result.ok && written.every(({ size }) => size <= MAX_BATCH_BYTES);
  }

  /** Hashes the output and the attachment of a successful attempt. */
  async describe(
    { bytes, attachment }: Extract<DriverResult, { ok: true }>,
    outgoing: Transfer,
  ): Promise<Pick<VoteMessage, keyof VoteObjects>> {
    const made = await this.#describe(this.outputPath, bytes, outgoing);
    if (attachment === undefined) return made;
    const attached = await this.#describe(attachmentPath(this.outputPath), attachment.bytes, outgoing);
    return { ...made, attachment: attached.output, ...(attached.bytes && { attachmentBytes: attached.bytes }) };
  }

  async #describe(file: string, piped: Uint8Array | undefined, outgoing: Transfer): Promise<Output> {
    const size = piped?.length ?? statSync(file).size;
    if (size > INLINE_LIMIT) {
      // The output is flushed while it is hashed, so that the journal's later flush of it is short.
      const flushing = mapBounded(partsOf(file, size), 1, ({ part }) => syncFile(part));
      const [output] = await Promise.all([describeUpload(file, outgoing), flushing]);
      return { output };
    }
    const bytes = new Uint8Array(piped ?? readFileSync(file));
    return { output: { sha256: sha256Hex(bytes), size }, bytes };
  }

  /** As `remove`, once the attempt's processes have ended and a server's home folder could be cached. */
  async removeAll(): Promise<void> {
    if (this.#isServer) await removeLargeTree(this.serverFolder);
    await this.remove();
  }

  async remove(): Promise<void> {
    if (!this.#hasFilesOnDisk) return;
    for (const file of this.isPiped ? [this.attachmentPath ?? [], this.failedPath ?? []].flat() : [])
      if (existsSync(file)) await removeOutput(file, Infinity);
    const target = this.isPiped ? this.outputPath : this.folder;
    if (this.#hasSmallInputs && this.#hasSmallOutput) rmSync(target, { recursive: true, force: true });
    else await rm(target, { recursive: true, force: true });
  }
}
