import { constants, statSync } from 'node:fs';
import { type FileHandle, open, readFile } from 'node:fs/promises';
import path from 'node:path';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { crc32 } from 'node:zlib';

import { pack, unpack } from 'msgpackr';
import { z } from 'zod';

import { VoteMessage } from '#contract/agent/agent-link.ts';
import { fenceText, MIB } from '#contract/primitives.ts';
import type { Log } from '#runtime/observe/log.ts';
import { oneAtATime } from '#runtime/one-at-a-time.ts';
import { nullIfMissing } from '#runtime/os/missing-file.ts';
import { syncFolder } from '#runtime/os/sync-folder.ts';

import { replaceFile } from '#runtime/os/durable-file.ts';

/**
 * The append-only file of an agent's votes. Each record is
 *
 *   length (u32, little-endian) │ CRC-32 of the body (u32) │ body (MessagePack)
 *
 * A body is a vote with its time, or a mark that changes the state of an earlier vote. The records that arrive in one iteration of the
 * event loop, or during a write, share the next write and its flush. Marks alone are not flushed: a lost one only makes the agent send a
 * vote again. When most of the file is obsolete, it is replaced by one with the remaining votes. An erasure replaces it at once.
 */

export interface LoggedVote {
  readonly vote: VoteMessage;
  /** When the vote was written. Wall clock, ms. */
  readonly at: number;
}

export interface FoundVote extends LoggedVote {
  readonly isAcknowledged: boolean;
}

const Mark = z.object({ key: z.string(), state: z.enum(['pending', 'acknowledged', 'removed']) });
type Mark = z.infer<typeof Mark>;
const Entry = z.object({ vote: VoteMessage, at: z.number() });
const Body = z.union([Mark, Entry]);

interface RecordLocation {
  readonly job: string;
  readonly start: number;
  readonly end: number;
  isAcknowledged: boolean;
}

const HEAD_BYTES = 8;
/** A file is not replaced to free less than this. */
const SLACK_BYTES = MIB;
/** The file stays open for this long, because opening and closing it costs as much as the write of a vote. */
const OPEN_MS = 1_000;

export class VoteLog {
  readonly #file: string;
  readonly #log: Log;
  /** The record of each vote that is not removed, by fence, in the order of the file. */
  #locations = new Map<string, RecordLocation>();
  #liveBytes = 0;
  /** The jobs that have bytes in the file, including those of removed votes. */
  #jobs = new Set<string>();
  /** The file has bytes that cannot be read, and may be those of any job. */
  #hasUnreadableBytes = false;
  /** The end of the last complete record. */
  #end = 0;
  /** False until a write has succeeded: the file may be missing, or have an incomplete record at its end. */
  #isClean = false;
  #handle: FileHandle | undefined;
  #nextBatch: { readonly bodies: (LoggedVote | Mark)[]; readonly written: Promise<void> } | null = null;
  readonly #serially = oneAtATime();

  private constructor(file: string, log: Log) {
    this.#file = file;
    this.#log = log;
  }

  /** Reads all complete records. It writes nothing, so it works on a full disk. */
  static async open(file: string, log: Log): Promise<{ votes: VoteLog; found: FoundVote[] }> {
    const votes = new VoteLog(file, log);
    const bytes = (await readFile(file).catch(nullIfMissing)) ?? Buffer.alloc(0);
    const entries = new Map<string, LoggedVote>();
    while (votes.#end + HEAD_BYTES < bytes.length) {
      const size = HEAD_BYTES + bytes.readUInt32LE(votes.#end);
      // After a power failure, the end of a file may be zeros.
      if (size === HEAD_BYTES || votes.#end + size > bytes.length) break;
      // A copy, because the vote's output would keep the whole file in memory.
      const body = decode(Buffer.from(bytes.subarray(votes.#end, votes.#end + size)));
      // The attempt of a damaged vote expires, and runs again elsewhere.
      if (body === null) log.warn({ file, at: votes.#end }, 'unreadable vote dropped');
      else if ('vote' in body) entries.set(fenceText(body.vote.fence), body);
      votes.#apply(body, size);
    }
    votes.#hasUnreadableBytes ||= votes.#end < bytes.length;
    const found = [...votes.#locations].flatMap(([key, { isAcknowledged }]) => {
      const entry = entries.get(key);
      return entry === undefined ? [] : [{ ...entry, isAcknowledged }];
    });
    return { votes, found };
  }

  /** Adds a pending vote, in place of any with its fence. It is on disk when this resolves, and is not in the log if this rejects. */
  add({ vote, at }: LoggedVote): Promise<void> {
    return this.#append({ vote, at });
  }

  /** Never rejects. */
  mark(key: string, state: Mark['state']): Promise<void> {
    return this.#append({ key, state }).catch((error: unknown) =>
      this.#log.warn({ fence: key, error }, 'the state of a vote was not written'),
    );
  }

  /** Null if the vote is removed or damaged. */
  read(key: string): Promise<LoggedVote | null> {
    return this.#serially(async () => {
      const location = this.#locations.get(key);
      if (location === undefined) return null;
      const record = Buffer.alloc(location.end - location.start);
      const handle = await open(this.#file, 'r');
      try {
        await handle.read(record, 0, record.length, location.start);
      } finally {
        await handle.close();
      }
      const body = decode(record);
      return body !== null && 'vote' in body ? body : null;
    });
  }

  jobs(): string[] {
    return [...this.#jobs];
  }

  /** Removes the votes of these jobs and their bytes. Returns their keys. If it rejects, the bytes stay until it is called again. */
  erase(jobs: ReadonlySet<string>): Promise<string[]> {
    return this.#serially(async () => {
      const keys = [...this.#locations].flatMap(([key, { job }]) => (jobs.has(job) ? [key] : []));
      for (const key of keys) this.#apply({ key, state: 'removed' }, 0);
      if (!this.#hasUnreadableBytes && ![...jobs].some((job) => this.#jobs.has(job))) return keys;
      await this.#compact();
      await syncFolder(path.dirname(this.#file));
      return keys;
    });
  }

  #append(body: LoggedVote | Mark): Promise<void> {
    if (this.#nextBatch === null) {
      const bodies: (LoggedVote | Mark)[] = [];
      const written = this.#serially(async () => {
        await yieldToEventLoop();
        this.#nextBatch = null;
        await this.#write(bodies);
        if (this.#end > 2 * this.#liveBytes + SLACK_BYTES)
          await this.#compact().catch((error: unknown) => this.#log.warn({ error }, 'the journal of votes was not compacted'));
      });
      this.#nextBatch = { bodies, written };
    }
    this.#nextBatch.bodies.push(body);
    return this.#nextBatch.written;
  }

  async #write(bodies: readonly (LoggedVote | Mark)[]): Promise<void> {
    const records = bodies.map(encode);
    try {
      // Another program has removed or shortened the file. Records behind the gap could not be read again.
      if ((statSync(this.#file, { throwIfNoEntry: false })?.size ?? 0) < this.#end) await this.#compact();
      const wasClean = this.#isClean;
      this.#isClean = false;
      const handle = this.#handle ?? (await this.#open());
      try {
        if (!wasClean) await handle.truncate(this.#end);
        const bytes = Buffer.concat(records);
        // A write to a disk that is nearly full is partial, and only the next one fails.
        for (let done = 0; done < bytes.length;)
          done += (await handle.write(bytes, done, bytes.length - done, this.#end + done)).bytesWritten;
        if (bodies.some((body) => 'vote' in body)) await handle.datasync();
        if (!wasClean) await syncFolder(path.dirname(this.#file));
      } catch (error) {
        // Report the original error, not that of the cleanup.
        await handle.truncate(this.#end).catch(() => undefined);
        await this.#close();
        throw error;
      }
    } catch (error) {
      // The next compaction stores these states.
      for (const body of bodies) if ('state' in body) this.#apply(body, 0);
      throw error;
    }
    this.#isClean = true;
    for (const [index, body] of bodies.entries()) this.#apply(body, records[index]?.length ?? 0);
  }

  async #open(): Promise<FileHandle> {
    this.#handle = await open(this.#file, constants.O_WRONLY | constants.O_CREAT, 0o600);
    setTimeout(() => void this.#serially(() => this.#close()), OPEN_MS).unref();
    return this.#handle;
  }

  /** Never rejects: every vote has been flushed or refused. */
  async #close(): Promise<void> {
    const handle = this.#handle;
    this.#handle = undefined;
    await handle?.close().catch(() => undefined);
  }

  /** Accounts for the next record of the file. */
  #apply(body: LoggedVote | Mark | null, size: number): void {
    const start = this.#end;
    this.#end += size;
    if (body === null) return void (this.#hasUnreadableBytes = true);
    const key = 'vote' in body ? fenceText(body.vote.fence) : body.key;
    const known = this.#locations.get(key);
    if ('state' in body && body.state !== 'removed') {
      if (known !== undefined) known.isAcknowledged = body.state === 'acknowledged';
      return;
    }
    this.#liveBytes -= known === undefined ? 0 : known.end - known.start;
    this.#locations.delete(key);
    if ('state' in body) return;
    this.#locations.set(key, { job: body.vote.job, start, end: this.#end, isAcknowledged: false });
    this.#jobs.add(body.vote.job);
    this.#liveBytes += size;
  }

  async #compact(): Promise<void> {
    await this.#close();
    const bytes = (await readFile(this.#file).catch(nullIfMissing)) ?? Buffer.alloc(0);
    for (const [key, { end }] of this.#locations) if (end > bytes.length) this.#apply({ key, state: 'removed' }, 0);
    const records: Uint8Array[] = [];
    const locations = new Map<string, RecordLocation>();
    let size = 0;
    for (const [key, { job, start, end, isAcknowledged }] of this.#locations) {
      const mark = isAcknowledged ? encode({ key, state: 'acknowledged' }) : new Uint8Array();
      records.push(bytes.subarray(start, end), mark);
      locations.set(key, { job, start: size, end: size + end - start, isAcknowledged });
      size += end - start + mark.length;
    }
    await replaceFile(this.#file, Buffer.concat(records));
    this.#locations = locations;
    this.#jobs = new Set(Array.from(locations.values(), ({ job }) => job));
    this.#hasUnreadableBytes = false;
    this.#end = size;
    // The next write flushes the folder before it reports a vote as stored in the new file.
    this.#isClean = false;
  }
}

function encode(body: LoggedVote | Mark): Buffer {
  const record = Buffer.concat([Buffer.alloc(HEAD_BYTES), pack(body)]);
  record.writeUInt32LE(record.length - HEAD_BYTES, 0);
  record.writeUInt32LE(crc32(record.subarray(HEAD_BYTES)), 4);
  return record;
}

function decode(record: Buffer): LoggedVote | Mark | null {
  const body = record.subarray(HEAD_BYTES);
  return crc32(body) === record.readUInt32LE(4) ? (Body.safeParse(unpack(body)).data ?? null) : null;
}
