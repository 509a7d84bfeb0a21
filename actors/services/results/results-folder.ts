import { Readable } from 'node:stream';
import { finished } from 'node:stream/promises';

import type { JobSummary } from '#contract/api/live.ts';
import { MAX_SHARD_REPORTS, type ShardReport } from '#contract/api/shard-reports.ts';
import * as layout from '#contract/jobs/results-layout.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { StreamHash } from '#runtime/objects/stream-hash.ts';
import { GridError } from '#runtime/errors.ts';
import { type FileEntry, FileSetError, type FileSetReader, mismatchError, outputsProblem, readFileSet } from '#runtime/files/file-set.ts';
import { foldedName } from '#runtime/files/relative-path.ts';
import { Spool } from '#runtime/files/spool.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { jsonArray } from '#runtime/json-array.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import type { Objects } from '#runtime/objects/objects.ts';
import { MAX_BUFFERED_BYTES } from '#runtime/objects/verified-reads.ts';

const PARALLEL_READS = 8;
/** The paths of all declared outputs are in memory at once. */
const MAX_FILES = 500_000;

type Job = Pick<JobSummary, 'id' | 'shards' | 'hasMerge'>;
type File = Omit<FileEntry, 'type'>;
type Accepted = ShardReport & { readonly output: ObjectRef };

interface FolderIo {
  /** Must verify what it reads (`withVerifiedReads`). */
  readonly objects: Pick<Objects, 'open'>;
  /** For a destination that cannot take bytes back: a large output is read twice, so that its damage is found before it is added. */
  readonly verifiesFirst?: boolean;
  reports(range: { readonly from: number; readonly to: number }): Promise<readonly ShardReport[]>;
  /**
   * Takes one file at a time, and reads its contents to the end. The generator throws at its end if the contents are not the accepted
   * bytes.
   */
  add(file: File, contents: AsyncGenerator<Uint8Array>): Promise<void>;
}

/**
 * Streams the files of a job's results folder (results-layout.ts) to an archive or a bucket. The methods throw GridError OBJECT_MISSING,
 * HASH_MISMATCH or BAD_BUNDLE if an output is invalid, or is found damaged after its first bytes. Other lost outputs are left out.
 */
export class ResultsFolder {
  /** After `addShards`: the names of the standard outputs, and the shards without a result. */
  readonly stdouts: string[] = [];
  readonly missing: number[] = [];
  /** Those of `missing` that were accepted, but whose output the store has lost. */
  readonly lost = new Set<number>();
  /** After `plan`: the number of accepted shards in which no file matched the declared outputs. */
  emptyShards = 0;
  readonly #job: Job;
  readonly #io: FolderIo;
  #collides: (name: string) => boolean = () => false;

  constructor(job: Job, io: FolderIo) {
    this.#job = job;
    this.#io = io;
  }

  /** Returns the names of the accepted outputs. Call it first if the job declares outputs: the path of each depends on all others. */
  async plan(destination: 'an archive' | 'an export', maxFiles = MAX_FILES): Promise<string[]> {
    const stdouts: string[] = [];
    const declared: { shard: number; path: string }[] = [];
    const list = async (report: Accepted): Promise<void> => {
      const { shard, outputPatterns } = report;
      if (outputPatterns === undefined) return void stdouts.push(this.#stdoutOf(shard));
      const files = await this.#unlessLost(report, async () => this.#readFiles(report, await this.#open(report), (listed) => listed));
      if (files === null) return;
      if (files.length === 0) this.emptyShards += 1;
      if (declared.length + files.length > maxFiles)
        throw new GridError('BAD_REQUEST', `${destination} holds at most ${maxFiles} output files`, {
          fix: 'use `corpgrid results` with a folder',
        });
      for (const { path } of files) declared.push({ shard, path });
    };
    for await (const page of this.#pages()) await mapBounded(page.filter(isAccepted), PARALLEL_READS, list);
    this.#collides = layout.collisionTest(
      declared.map(({ path }) => path),
      foldedName,
    );
    return [...stdouts, ...declared.map(({ shard, path }) => this.#pathOf(shard, path))];
  }

  /** Adds the outputs, and then shards.json. */
  addShards({ withFailed }: { readonly withFailed: boolean }): Promise<void> {
    return this.addRecord(layout.RECORDS.shards, jsonArray(this.#addOutputs(withFailed)));
  }

  /** Adds a generated file, such as shards.json. It is spooled, because its size must be known first. */
  async addRecord(path: string, parts: AsyncIterable<string | Uint8Array> | Iterable<string>): Promise<void> {
    const spool = new Spool();
    using hash = new StreamHash();
    try {
      for await (const part of parts) {
        const bytes = Buffer.from(part);
        spool.write(bytes);
        await hash.update(bytes);
      }
      await this.#add({ path, size: spool.size, sha256: await hash.digest(), executable: false }, spool.read());
    } finally {
      spool.close();
    }
  }

  #pathOf(shard: number, path: string): string {
    return this.#collides(path) ? `${layout.shardName(shard)}/${path}` : path;
  }

  #stdoutOf(shard: number): string {
    return layout.stdoutName(shard, this.#job.hasMerge && shard === this.#job.shards - 1);
  }

  async *#pages(): AsyncGenerator<readonly ShardReport[]> {
    for (let from = 0; from < this.#job.shards; from += MAX_SHARD_REPORTS)
      yield await this.#io.reports({ from, to: from + MAX_SHARD_REPORTS });
  }

  /** Adds the outputs, and yields the elements of shards.json. */
  async *#addOutputs(withFailed: boolean): AsyncGenerator<object[]> {
    for await (const page of this.#pages()) {
      const elements: object[] = [];
      for (const report of page) {
        let stdout: string | undefined;
        let files: layout.SavedFile[] | undefined;
        const output = isAccepted(report) ? await this.#openAccepted(report) : null;
        if (!isAccepted(report) || output === null) {
          this.missing.push(report.shard);
          if (withFailed) files = await this.#addFailed(report);
        } else if (report.outputPatterns !== undefined)
          files = await this.#addDeclared(report, output, (path) => this.#pathOf(report.shard, path));
        else {
          stdout = this.#stdoutOf(report.shard);
          this.stdouts.push(stdout);
          await this.#add({ path: stdout, ...report.output, executable: false }, output).finally(() => output.destroy());
        }
        elements.push(
          layout.shardElement(this.#job.id, layout.shardEntryOf(output === null ? { ...report, output: null } : report), stdout, files),
        );
      }
      yield elements;
    }
  }

  /** Files of a failed shard that are lost or invalid are left out, so that they do not cost the accepted results. */
  async #addFailed(report: ShardReport): Promise<layout.SavedFile[] | undefined> {
    if (report.failedOutput === undefined) return undefined;
    const failed = { ...report, output: report.failedOutput };
    const isUsable = await this.#open(failed)
      .then((output) =>
        this.#readFiles(failed, output, async (files, reader) => {
          for (const file of files) for await (const chunk of contentsOf(reader, file)) void chunk;
          return true;
        }),
      )
      .catch((error: unknown) => (error instanceof GridError ? false : Promise.reject(error)));
    return isUsable ? this.#addDeclared(failed, await this.#open(failed), (path) => layout.failedName(report.shard, path)) : undefined;
  }

  #addDeclared(report: Accepted, output: Readable, pathOf: (path: string) => string): Promise<layout.SavedFile[]> {
    return this.#readFiles(report, output, async (files, reader) => {
      const saved: layout.SavedFile[] = [];
      for (const file of files) {
        const savedAs = pathOf(file.path);
        await this.#add({ ...file, path: savedAs }, contentsOf(reader, file));
        saved.push({ ...file, savedAs });
      }
      await reader.finish();
      return saved;
    });
  }

  async #readFiles<T>(
    report: Accepted,
    output: Readable,
    use: (files: readonly FileEntry[], reader: FileSetReader) => T | Promise<T>,
  ): Promise<T> {
    try {
      return await readFileSet(output, (reader) => {
        const files = reader.entries.filter((entry) => entry.type === 'file');
        const names = files.map(({ path }) => path);
        const problem = outputsProblem(reader, report.output.size) ?? layout.undeclaredOutput(names, report.outputPatterns ?? []);
        if (problem !== null) throw new FileSetError(problem);
        return use(files, reader);
      });
    } catch (cause) {
      if (!(cause instanceof FileSetError)) throw cause;
      // Damage in the store also makes a file set invalid, and is then the error to report.
      await this.#verifyLarge(report);
      throw new GridError('BAD_BUNDLE', `the outputs of shard ${report.shard} were refused: ${cause.message}`, { cause });
    }
  }

  #openAccepted(report: Accepted): Promise<Readable | null> {
    return this.#unlessLost(report, async () => {
      if (this.#io.verifiesFirst === true) await this.#verifyLarge(report);
      return this.#open(report);
    });
  }

  /** The store verifies a small object when it is opened, and a large one only at its end. @throws GridError OBJECT_MISSING */
  async #verifyLarge(report: Accepted): Promise<void> {
    if (report.output.size > MAX_BUFFERED_BYTES) await finished((await this.#open(report)).resume());
  }

  /** Null if the output is lost. One that `plan` has missed stays out, because its paths may collide with others. */
  async #unlessLost<T>(report: Accepted, read: () => Promise<T>): Promise<T | null> {
    try {
      if (!this.lost.has(report.shard)) return await read();
    } catch (error) {
      if (!(error instanceof GridError) || error.code !== 'OBJECT_MISSING') throw error;
      this.lost.add(report.shard);
    }
    return null;
  }

  /** @throws GridError OBJECT_MISSING */
  async #open({ shard, output, outputBase64 }: Accepted): Promise<Readable> {
    const bytes = outputBase64 === undefined ? undefined : Buffer.from(outputBase64, 'base64');
    if (bytes !== undefined && sha256Hex(bytes) === output.sha256) return Readable.from([bytes]);
    const opened = await this.#io.objects.open(output.sha256);
    // The stream may fail before it is read. Its reader then gets the error.
    if (opened?.size === output.size) return opened.stream.on('error', () => {});
    opened?.stream.destroy();
    throw new GridError('OBJECT_MISSING', `the output of shard ${shard} is missing or damaged in the store`);
  }

  #add(file: File, contents: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<void> {
    const { path, size } = file;
    async function* checked(): AsyncGenerator<Uint8Array> {
      let written = 0;
      for await (const chunk of contents) {
        if ((written += chunk.length) > size) break;
        yield chunk;
      }
      if (written !== size) throw new GridError('HASH_MISMATCH', `${path} does not have the size that its devices signed`);
    }
    return this.#io.add(file, checked());
  }
}

function isAccepted(report: ShardReport): report is Accepted {
  return report.output !== null;
}

/** `reader.contents`, hashed on another thread. */
async function* contentsOf(reader: FileSetReader, file: FileEntry): AsyncGenerator<Uint8Array> {
  using hash = new StreamHash();
  for await (const chunk of reader.uncheckedContents(file)) {
    await hash.update(chunk);
    yield chunk;
  }
  if ((await hash.digest()) !== file.sha256) throw mismatchError(file);
}
