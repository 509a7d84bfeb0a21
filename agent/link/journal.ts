import { mkdirSync } from 'node:fs';
import { mkdir, readdir, rm } from 'node:fs/promises';
import path from 'node:path';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';

import { partPath, partsOf, removeOutput, type WaitingOutput, waitingOutputs, wholeOf } from '#agent/bundle/output-parts.ts';
import type { VoteMessage } from '#contract/agent/agent-link.ts';
import { inlineBytes } from '#contract/agent/vote-objects.ts';
import { fenceText, type Fence } from '#contract/primitives.ts';
import type { Clock } from '#runtime/actor/host.ts';
import type { Log } from '#runtime/observe/log.ts';
import { diskOf } from '#runtime/os/disk-space.ts';
import { syncFile } from '#runtime/os/durable-file.ts';
import { rename } from '#runtime/os/rename.ts';
import { syncFolder } from '#runtime/os/sync-folder.ts';

import { readVoteFiles, removeVoteFiles } from './read-vote-files.ts';
import { type FoundVote, type LoggedVote, VoteLog } from './vote-log.ts';

/**
 * The votes that the grid has not settled. A vote is on disk before it is sent, and is pending until the grid reports it as durable or
 * finally refused, so no crash on either side loses finished work. An output or attachment that is too large for its vote is kept in a
 * separate file until then. An acknowledged vote stays on disk for a while: a database failover may lose its commit, and the grid then recalls it.
 *
 * An offline machine keeps votes for a day, after which their shards have long gone to others. It also keeps no more than a hello can list,
 * and drops the oldest first.
 */
export interface Journal {
  /**
   * Concurrent calls share a flush. Rejects if the disk is full, and leaves no files behind.
   *
   * @param output the path of the output, if the vote has `waitingOutputs`; they are moved into the journal, with their parts
   * @param dropped called for each older vote that is evicted, whose shard would otherwise keep waiting
   */
  add(vote: VoteMessage, output?: string, dropped?: (vote: VoteMessage) => void): Promise<void>;
  /** The grid has stored the vote. It is no longer pending and its output is deleted, but it can be recalled. */
  acknowledge(fence: Fence): Promise<void>;
  /** The grid has finally refused the vote. */
  settle(fence: Fence): Promise<void>;
  /** Makes an acknowledged vote pending again; nothing happens when there is none of this fence. */
  recall(fence: Fence): Promise<void>;
  /**
   * Removes the votes that are too old. Never rejects. @param awaited the votes that still wait for their upload and must not expire, by
   * `fenceText`
   */
  tidy(awaited?: readonly string[]): Promise<void>;
  /** Removes a vote that was never sent and is no longer needed. */
  discard(fence: Fence): Promise<void>;
  /** The jobs of which the journal may have bytes. */
  jobs(): string[];
  /** Removes the votes and outputs of these jobs, so that no byte of them stays in a file. It may be called again after it has rejected. */
  erase(jobs: ReadonlySet<string>): Promise<void>;
  /** Unsettled votes, oldest lease first. */
  pending(): VoteMessage[];
  /** The files of the objects that are not in this vote. */
  filesOf(fence: Fence): readonly WaitingOutput[];
}

export interface JournalOptions {
  readonly clock: Pick<Clock, 'wall'>;
  /** The total size limit of the kept outputs. */
  readonly maxBytes?: number;
  /** The most pending votes. A hello lists at most 100,000 attempts. */
  readonly maxVotes?: number;
  /** The most acknowledged votes, in addition to the pending ones. */
  readonly maxAcknowledged?: number;
}

interface Settings extends Required<JournalOptions> {
  /** Called whenever the grid has settled a vote. Never rejects. */
  readonly onSettled: () => Promise<void>;
  readonly onErased: (jobs: ReadonlySet<string>) => Promise<void>;
}

interface PendingVote extends LoggedVote {
  readonly bytes: number;
  readonly files: readonly WaitingOutput[];
}

export const KEEP_MS = 24 * 3_600_000;
/** The time of a vote that waits for its upload is written again this often. */
const RENEW_MS = 3_600_000;
/** The outputs may take half of the disk, and this much on a smaller one. */
const MAX_BYTES = 8 * 1_073_741_824;
const MAX_VOTES = 50_000;
/** Each takes a few KiB. A failover loses only a few seconds of commits. */
const MAX_ACKNOWLEDGED = 10_000;

export async function openJournal(stateFolder: string, log: Log, options: JournalOptions): Promise<Journal> {
  const outputs = path.join(stateFolder, 'outputs');
  await mkdir(outputs, { recursive: true, mode: 0o700 });
  const { votes, found } = await VoteLog.open(path.join(stateFolder, 'votes.journal'), log);
  const fileVotes = await readVoteFiles(stateFolder, log, options.clock.wall());
  const copied = fileVotes.flatMap((one) => [
    votes.add(one),
    ...(one.isAcknowledged ? [votes.mark(fenceText(one.vote.fence), 'acknowledged')] : []),
  ]);
  function warnOfVoteFiles(error: unknown): false {
    log.warn({ error }, 'the vote files of an older release stay until the next start');
    return false;
  }
  let hasVoteFiles = fileVotes.length > 0 && (await Promise.all(copied).then(() => true, warnOfVoteFiles));
  const jobsInFiles = fileVotes.map(({ vote }) => vote.job);
  const journal = new DiskJournal(votes, outputs, log, {
    maxBytes: Math.max(MAX_BYTES, (await diskOf(outputs)).total / 2),
    maxVotes: MAX_VOTES,
    maxAcknowledged: MAX_ACKNOWLEDGED,
    ...options,
    // An update that never reaches the grid is rolled back, and an agent up to data format 2 then needs its files.
    async onSettled() {
      if (!hasVoteFiles) return;
      hasVoteFiles = false;
      await removeVoteFiles(stateFolder).catch(warnOfVoteFiles);
    },
    onErased: async (jobs) => (jobsInFiles.some((job) => jobs.has(job)) ? removeVoteFiles(stateFolder) : undefined),
  });
  await journal.restore([...found, ...fileVotes]);
  return journal;
}

async function removeFiles(files: readonly WaitingOutput[]): Promise<void> {
  for (const { file, output } of files) await removeOutput(file, output.size);
}

class DiskJournal implements Journal {
  readonly #votes: VoteLog;
  readonly #outputs: string;
  readonly #log: Log;
  readonly #options: Settings;
  /** By fence, oldest first. */
  readonly #pending = new Map<string, PendingVote>();
  #pendingBytes = 0;
  readonly #moves: Promise<void>[] = [];
  #nextFlush: Promise<void> | undefined;
  /** The time of each acknowledged vote, by fence, oldest first. */
  readonly #acknowledged = new Map<string, number>();

  constructor(votes: VoteLog, outputs: string, log: Log, options: Settings) {
    this.#votes = votes;
    this.#outputs = outputs;
    this.#log = log;
    this.#options = options;
  }

  async restore(found: FoundVote[]): Promise<void> {
    const files = new Set(await readdir(this.#outputs));
    const latest = new Map(found.map((one) => [fenceText(one.vote.fence), one]));
    for (const [key, one] of [...latest].sort(([, a], [, b]) => a.at - b.at || a.vote.fence.seq - b.vote.fence.seq)) {
      if (one.isAcknowledged) this.#acknowledged.set(key, one.at);
      // A missing output was uploaded already, or another program has removed it. The reply to its offer tells which.
      else this.#setPending(one, waitingOutputs(path.join(this.#outputs, key), one.vote));
    }
    for (const name of files)
      if (!this.#pending.get(wholeOf(name))?.files.length) await rm(path.join(this.#outputs, name), { force: true });
    await this.tidy();
  }

  async add(vote: VoteMessage, output?: string, dropped?: (vote: VoteMessage) => void): Promise<void> {
    const key = fenceText(vote.fence);
    const entry = { vote, at: this.#options.clock.wall() };
    const files = output === undefined ? [] : waitingOutputs(path.join(this.#outputs, key), vote);
    // A database that lost a lease may issue its fence again.
    this.#acknowledged.delete(key);
    try {
      if (output !== undefined) await this.#flushAfter(this.#moveIn(output, key, vote));
      await this.#votes.add(entry);
    } catch (error) {
      // The output would keep a full disk full. Report the original error, not that of the cleanup.
      await removeFiles(files).catch(() => undefined);
      throw error;
    }
    this.#setPending(entry, files);
    await this.#evict(key, dropped);
  }

  async acknowledge(fence: Fence): Promise<void> {
    await Promise.all([this.#remove(fenceText(fence), 'acknowledged'), this.tidy(), this.#options.onSettled()]);
  }

  async settle(fence: Fence): Promise<void> {
    await Promise.all([this.discard(fence), this.#options.onSettled()]);
  }

  discard(fence: Fence): Promise<void> {
    return this.#remove(fenceText(fence), 'removed');
  }

  async recall(fence: Fence): Promise<void> {
    const key = fenceText(fence);
    if (!this.#acknowledged.delete(key)) return;
    const [entry] = await Promise.all([
      this.#votes.read(key).catch((error: unknown) => {
        this.#log.warn({ fence: key, error }, 'an acknowledged vote cannot be sent again');
        return null;
      }),
      this.#votes.mark(key, 'pending'),
    ]);
    // A large output is not needed: it was uploaded before the vote was sent.
    if (entry && !this.#pending.has(key)) this.#setPending(entry, []);
  }

  async tidy(awaited: readonly string[] = []): Promise<void> {
    const now = this.#options.clock.wall();
    const due = awaited.flatMap((key) => this.#pending.get(key) ?? []).filter(({ at }) => now - at >= RENEW_MS);
    const marks = due.map(({ vote, files }) => {
      this.#setPending({ vote, at: now }, files);
      return this.#votes.add({ vote, at: now }).catch((error: unknown) => this.#log.warn({ error }, 'the time of a vote was not written'));
    });
    // Without this, expired outputs would keep a full disk full.
    marks.push(this.#evict(null).catch((error: unknown) => this.#log.warn({ error }, 'an expired output was not removed')));
    for (const [key, at] of this.#acknowledged) {
      if (this.#acknowledged.size <= this.#options.maxAcknowledged && !this.#isExpired(at)) break;
      this.#acknowledged.delete(key);
      marks.push(this.#votes.mark(key, 'removed'));
    }
    await Promise.all(marks);
  }

  jobs(): string[] {
    return this.#votes.jobs();
  }

  async erase(jobs: ReadonlySet<string>): Promise<void> {
    for (const [key, { vote, files }] of this.#pending) {
      if (!jobs.has(vote.job)) continue;
      await removeFiles(files);
      this.#deletePending(key);
    }
    await this.#options.onErased(jobs);
    for (const key of await this.#votes.erase(jobs)) this.#acknowledged.delete(key);
  }

  pending(): VoteMessage[] {
    // Expired votes are skipped here, and removed later.
    return [...this.#pending.values()]
      .filter(({ at }) => !this.#isExpired(at))
      .map(({ vote }) => vote)
      .sort((a, b) => a.fence.seq - b.fence.seq);
  }

  filesOf(fence: Fence): readonly WaitingOutput[] {
    return this.#pending.get(fenceText(fence))?.files ?? [];
  }

  /** The output is moved before its vote is written, because the attempt's folder may be removed at any time. Without a vote it is ignored. */
  async #moveIn(from: string, key: string, vote: VoteMessage): Promise<void> {
    mkdirSync(this.#outputs, { recursive: true, mode: 0o700 });
    const moves = new Map<string, string>();
    for (const { file: source, output } of waitingOutputs(from, vote)) {
      const file = path.join(this.#outputs, key) + source.slice(from.length);
      for (const { part, offset } of partsOf(source, output.size)) moves.set(partPath(file, offset), part);
      moves.set(file, source);
    }
    await Promise.all([...moves].map(([target, source]) => rename(source, target)));
    for (const { file, output } of this.#pending.get(key)?.files ?? [])
      for (const { part } of partsOf(file, output.size)) if (!moves.has(part)) await rm(part);
    for (const moved of moves.keys()) await syncFile(moved);
  }

  /** The moves of one iteration of the event loop share a flush of the folder. They end together, so their votes stay a batch. */
  async #flushAfter(move: Promise<void>): Promise<void> {
    this.#moves.push(move.catch(() => undefined));
    await (this.#nextFlush ??= yieldToEventLoop().then(async () => {
      this.#nextFlush = undefined;
      await Promise.all(this.#moves.splice(0));
      await syncFolder(this.#outputs);
    }));
    await move;
  }

  #isExpired(at: number): boolean {
    return this.#options.clock.wall() - at > KEEP_MS;
  }

  #setPending({ vote, at }: LoggedVote, files: readonly WaitingOutput[]): void {
    const key = fenceText(vote.fence);
    this.#deletePending(key);
    const bytes = files.reduce((sum, { output }) => sum + output.size, inlineBytes(vote));
    this.#pending.set(key, { vote, at, bytes, files });
    this.#pendingBytes += bytes;
  }

  #deletePending(key: string): PendingVote | undefined {
    const one = this.#pending.get(key);
    this.#pendingBytes -= one?.bytes ?? 0;
    this.#pending.delete(key);
    return one;
  }

  /** The vote is marked first, because an output without a vote is cleaned up at the next start. */
  async #remove(key: string, state: 'acknowledged' | 'removed'): Promise<void> {
    const one = this.#deletePending(key);
    if (one === undefined) return;
    if (state === 'acknowledged') this.#acknowledged.set(key, one.at);
    await this.#votes.mark(key, state);
    await removeFiles(one.files);
  }

  /** Drops the oldest pending votes until the limits hold, but never `newest`. */
  async #evict(newest: string | null, dropped?: (vote: VoteMessage) => void): Promise<void> {
    const { maxVotes, maxBytes } = this.#options;
    const removals: Promise<void>[] = [];
    for (const [key, { at, vote }] of this.#pending) {
      const isExpired = this.#isExpired(at);
      if (key === newest || (!isExpired && this.#pending.size <= maxVotes && this.#pendingBytes <= maxBytes)) break;
      const why = isExpired
        ? 'dropped a vote that no coordinator acknowledged for a day'
        : 'too many unacknowledged votes: the oldest was dropped';
      this.#log.warn({ fence: key }, why);
      removals.push(this.#remove(key, 'removed'));
      dropped?.(vote);
    }
    await Promise.all(removals);
  }
}
