import { Readable } from 'node:stream';
import { finished } from 'node:stream/promises';

import type { JobSummary } from '#contract/api/live.ts';
import {
  MAX_SHARD_REPORTS,
  type ResultPart,
  resultPart,
  type ShardAttachment,
  type ShardReport,
  unverifiedTest,
} from '#contract/api/shard-reports.ts';
import * as layout from '#contract/jobs/results-layout.ts';
import { StreamHash } from '#runtime/objects/stream-hash.ts';
import { GridError } from '#runtime/errors.ts';
import type { Entry, FileEntry } from '#runtime/files/file-entry.ts';
import { FileSetError, type FileSetReader, mismatchError, outputsProblem, readFileSet } from '#runtime/files/file-set.ts';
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
/** As in Linux. */
const MAX_LINK_HOPS = 40;

type Job = Pick<JobSummary, 'id' | 'shards' | 'hasMerge'>;
type File = Omit<FileEntry, 'type'>;
/** One object of a shard's result, with the patterns that its files must match. */
type Part = Omit<ResultPart, 'part'> &
  Pick<ShardReport, 'shard' | 'input' | 'outputPatterns'> &
  Partial<Pick<layout.PlacingShard, 'differs'>>;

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
  /** Left out: the destination has only files. It then gets a copy for each link to a file, and no stdout beside declared outputs. */
  addOther?(entry: Exclude<Entry, FileEntry>): Promise<void>;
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
  #placesOf = layout.placesAmong([], foldedName, false);
  /** Equal changes of several shards share a path. */
  readonly #added = new Set<string>();

  constructor(job: Job, io: FolderIo) {
    this.#job = job;
    this.#io = io;
  }

  /** Returns the names of the accepted outputs. Call it first if the job returns files: the path of each depends on all others. */
  async plan(destination: 'an archive' | 'an export', maxFiles = MAX_FILES): Promise<string[]> {
    const stdouts: string[] = [];
    const listed: { part: Part; entries: readonly Entry[] }[] = [];
    let count = 0;
    const list = async (report: ShardReport): Promise<void> => {
      if (report.outputPatterns === undefined) stdouts.push(this.#stdoutOf(report.shard));
      const found = partOf(report, 'files');
      if (found === undefined) return;
      const entries = await this.#unlessLost(found, async () => this.#readFiles(found, await this.#open(found), (set) => set.entries));
      if (entries === null) return;
      if (entries.length === 0 && report.outputPatterns !== undefined) this.emptyShards += 1;
      if ((count += entries.length) > maxFiles)
        throw new GridError('BAD_REQUEST', `${destination} holds at most ${maxFiles} output files`, {
          fix: 'use `corpgrid results` with a folder',
        });
      listed.push({ part: { ...found, base64: undefined }, entries });
    };
    for await (const page of this.#pages()) await mapBounded(page.filter(isAccepted), PARALLEL_READS, list);
    const mergesEqual = listed.some(({ part }) => part.outputPatterns === undefined);
    const placing = listed.map(({ part, entries }) => ({ ...this.#placing(part), entries }));
    this.#placesOf = layout.placesAmong(placing, foldedName, mergesEqual);
    const files = listed.flatMap(({ part, entries }) => {
      const copies = linkedFiles(entries);
      return entries.flatMap((entry) => (entry.type === 'file' || copies.has(entry) ? this.#pathOf(part, entry) : []));
    });
    return [...stdouts, ...new Set(files)];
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

  #pathOf(part: Part, entry: Entry): string {
    const { plain, collides, own } = this.#placesOf(this.#placing(part), entry);
    return collides ? own : plain;
  }

  #placing({ shard, input, outputPatterns, differs = () => false }: Part): layout.PlacingShard {
    return { shard, stdout: outputPatterns === undefined ? this.#stdoutOf(shard) : undefined, file: input.file, differs };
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
      for (const report of page) elements.push(await this.#addShard(report, withFailed));
      yield elements;
    }
  }

  async #addShard(report: ShardReport, withFailed: boolean): Promise<object> {
    const { shard, attachment } = report;
    const isAttached = attachment?.kind === 'stdout';
    const printed = isAttached && this.#io.addOther === undefined ? undefined : partOf(report, 'stdout');
    let stdout: string | undefined;
    const text = printed && (await this.#openAccepted(printed));
    if (printed && text) {
      stdout = isAttached ? layout.attachedStdoutName(shard) : this.#stdoutOf(shard);
      if (!isAttached) this.stdouts.push(stdout);
      await this.#add({ path: stdout, ...printed.ref, executable: false }, text).finally(() => text.destroy());
    }
    const part = partOf(report, 'files');
    const set = part && (await this.#openAccepted(part));
    let files = part && set ? await this.#addFiles(part, set, (entry) => this.#pathOf(part, entry)) : undefined;
    const isMissing = report.output === null || this.lost.has(shard);
    if (isMissing) this.missing.push(shard);
    if (isMissing && withFailed) files = await this.#addFailed(report);
    const entry = layout.shardEntryOf(isMissing ? { ...report, output: null } : report);
    return layout.shardElement(this.#job.id, entry, stdout, files?.saved, files);
  }

  /** Files of a failed shard that are lost or invalid are left out, so that they do not cost the accepted results. */
  async #addFailed({ failedOutput: ref, ...report }: ShardReport): Promise<AddedFiles | undefined> {
    if (ref === undefined) return undefined;
    const failed = { ...report, ref };
    const isUsable = await this.#open(failed)
      .then((output) =>
        this.#readFiles(failed, output, async (reader) => {
          for (const file of reader.entries.filter((entry) => entry.type === 'file'))
            for await (const chunk of checkedContents(reader.uncheckedContents(file), file)) void chunk;
          return true;
        }),
      )
      .catch((error: unknown) => (error instanceof GridError ? false : Promise.reject(error)));
    return isUsable ? this.#addFiles(failed, await this.#open(failed), ({ path }) => layout.failedName(report.shard, path)) : undefined;
  }

  #addFiles(part: Part, output: Readable, pathOf: (entry: Entry) => string): Promise<AddedFiles> {
    return this.#readFiles(part, output, async (reader) => {
      const saved: layout.SavedEntry[] = [];
      const offsets = new Map<Entry, number>();
      const copies = this.#io.addOther === undefined ? linkedFiles(reader.entries) : new Map<Entry, FileEntry>();
      let offset = reader.listingBytes;
      for (const entry of reader.entries) {
        const savedAs = pathOf(entry);
        saved.push({ ...entry, savedAs });
        const isNew = !this.#added.has(savedAs);
        this.#added.add(savedAs);
        if (entry.type !== 'file') {
          if (isNew) await this.#io.addOther?.({ ...entry, path: savedAs });
          else copies.delete(entry);
          continue;
        }
        offsets.set(entry, offset);
        offset += entry.size;
        const contents = checkedContents(reader.uncheckedContents(entry), entry);
        if (isNew) await this.#add({ ...entry, path: savedAs }, contents);
        else for await (const chunk of contents) void chunk;
      }
      await reader.finish();
      for (const [link, file] of copies) {
        const first = offsets.get(file) ?? 0;
        const contents = file.size === 0 ? [] : await this.#open(part, { first, last: first + file.size - 1 });
        await this.#add({ ...file, path: pathOf(link) }, checkedContents(contents, file));
      }
      return { saved, deleted: reader.deleted };
    });
  }

  async #readFiles<T>(part: Part, output: Readable, use: (reader: FileSetReader) => T | Promise<T>): Promise<T> {
    try {
      return await readFileSet(output, (reader) => {
        const names = reader.entries.flatMap(({ type, path }) => (type === 'file' ? path : []));
        const problem = outputsProblem(reader, part.ref.size) ?? layout.undeclaredOutput(names, part.outputPatterns ?? ['.']);
        if (problem !== null) throw new FileSetError(problem);
        return use(reader);
      });
    } catch (cause) {
      if (!(cause instanceof FileSetError)) throw cause;
      // Damage in the store also makes a file set invalid, and is then the error to report.
      await this.#verifyLarge(part);
      throw new GridError('BAD_BUNDLE', `the outputs of shard ${part.shard} were refused: ${cause.message}`, { cause });
    }
  }

  #openAccepted(part: Part): Promise<Readable | null> {
    return this.#unlessLost(part, async () => {
      if (this.#io.verifiesFirst === true) await this.#verifyLarge(part);
      return this.#open(part);
    });
  }

  /** The store verifies a small object when it is opened, and a large one only at its end. @throws GridError OBJECT_MISSING */
  async #verifyLarge(part: Part): Promise<void> {
    if (part.ref.size > MAX_BUFFERED_BYTES) await finished((await this.#open(part)).resume());
  }

  /** Null if the output is lost. One that `plan` has missed stays out, because its paths may collide with others. */
  async #unlessLost<T>({ shard }: Part, read: () => Promise<T>): Promise<T | null> {
    try {
      if (!this.lost.has(shard)) return await read();
    } catch (error) {
      if (!(error instanceof GridError) || error.code !== 'OBJECT_MISSING') throw error;
      this.lost.add(shard);
    }
    return null;
  }

  /** @throws GridError OBJECT_MISSING */
  async #open({ shard, ref, base64 }: Part, range?: Record<'first' | 'last', number>): Promise<Readable> {
    const bytes = base64 === undefined ? undefined : Buffer.from(base64, 'base64');
    if (bytes !== undefined && sha256Hex(bytes) === ref.sha256)
      return Readable.from([range ? bytes.subarray(range.first, range.last + 1) : bytes]);
    const opened = await this.#io.objects.open(ref.sha256, range);
    // The stream may fail before it is read. Its reader then gets the error.
    if (opened?.size === ref.size) return opened.stream.on('error', () => {});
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

interface AddedFiles extends layout.Deletions {
  readonly saved: readonly layout.SavedEntry[];
}

function isAccepted({ output }: ShardReport): boolean {
  return output !== null;
}

function partOf(report: ShardReport, kind: ShardAttachment['kind']): Part | undefined {
  const { shard, input, outputPatterns } = report;
  const found = resultPart(report, kind);
  return found && { ...found, shard, input, differs: unverifiedTest(found), ...(outputPatterns && { outputPatterns }) };
}

/** The links that lead to a file of their set, directly or through other such links, each with that file. */
function linkedFiles(entries: readonly Entry[]): Map<Entry, FileEntry> {
  const links = entries.filter(({ type }) => type === 'link');
  const byPath = new Map(links.length === 0 ? [] : entries.map((entry) => [entry.path, entry]));
  const linked = new Map<Entry, FileEntry>();
  for (const link of links) {
    let found: Entry | undefined = link;
    for (let hops = 0; found?.type === 'link' && hops < MAX_LINK_HOPS; hops++)
      found = byPath.get(layout.linkedPath(found.path, found.target));
    if (found?.type === 'file') linked.set(link, found);
  }
  return linked;
}

/** The contents of a file, hashed on another thread. */
async function* checkedContents(chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>, file: FileEntry): AsyncGenerator<Uint8Array> {
  using hash = new StreamHash();
  for await (const chunk of chunks) {
    await hash.update(chunk);
    yield chunk;
  }
  if ((await hash.digest()) !== file.sha256) throw mismatchError(file);
}
