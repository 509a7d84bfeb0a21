import { mkdir, readdir, readFile, rm } from 'node:fs/promises';
import path from 'node:path';

import { pack, unpack } from 'msgpackr';

import { VoteMessage } from '#contract/agent/agent-link.ts';
import { fenceText, type Fence } from '#contract/primitives.ts';
import type { Clock } from '#runtime/actor/host.ts';
import type { Log } from '#runtime/observe/log.ts';
import { rename } from '#runtime/os/rename.ts';

import { openAcknowledged } from './acknowledged.ts';
import { syncFile, syncFolder, UNFINISHED, writeDurably } from './durable-file.ts';

/**
 * The votes that the grid has not settled, one file each. A vote is on disk before it is sent, and is removed when the grid reports it as
 * durable or finally refused, so no crash on either side loses finished work. An output that is too large for its vote is kept in a
 * separate file until then. Acknowledged votes move to acknowledged.ts, from where the grid can recall them.
 *
 * An offline machine keeps votes for a day, after which their shards have long gone to others. It also keeps no more than a hello can list,
 * and drops the oldest first.
 */
export interface Journal {
  /**
   * Rejects if the disk is full, and leaves no files behind.
   *
   * @param output the file of an output that is not in the vote; it is moved into the journal
   * @param dropped called for each older vote that is evicted, whose shard would otherwise keep waiting
   */
  add(vote: VoteMessage, output?: string, dropped?: (vote: VoteMessage) => void): Promise<void>;
  /** The grid has stored the vote. It is no longer pending and its output is deleted, but it can be recalled. */
  acknowledge(fence: Fence): Promise<void>;
  /** The grid has finally refused the vote. */
  settle(fence: Fence): Promise<void>;
  /** Makes an acknowledged vote pending again; nothing happens when there is none of this fence. */
  recall(fence: Fence): Promise<void>;
  /** Removes acknowledged votes that are too old. Never rejects. */
  tidy(): Promise<void>;
  /** Removes a vote that was never sent and is no longer needed. */
  discard(fence: Fence): Promise<void>;
  /** Unsettled votes, oldest lease first. */
  pending(): VoteMessage[];
  /** The file of an output that is not in its vote; null if there is none. */
  outputOf(fence: Fence): string | null;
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

interface Kept {
  readonly vote: VoteMessage;
  /** Wall clock, ms: when it was first written. */
  readonly at: number;
  readonly bytes: number;
  /** The file of its output. */
  readonly file: string | null;
}

const SUFFIX = '.vote';
export const KEEP_MS = 24 * 3_600_000;
const MAX_BYTES = 8 * 1_073_741_824;
const MAX_VOTES = 50_000;
/** Each is a file of at most 5 KiB. A failover loses only a few seconds of commits. */
const MAX_ACKNOWLEDGED = 10_000;

export async function openJournal(
  stateFolder: string,
  log: Log,
  { clock, maxBytes = MAX_BYTES, maxVotes = MAX_VOTES, maxAcknowledged = MAX_ACKNOWLEDGED }: JournalOptions,
): Promise<Journal> {
  const folder = path.join(stateFolder, 'votes');
  const outputs = path.join(stateFolder, 'outputs');
  for (const one of [folder, outputs]) await mkdir(one, { recursive: true, mode: 0o700 });
  const acknowledged = await openAcknowledged(path.join(stateFolder, 'acknowledged'), {
    log,
    most: maxAcknowledged,
    oldest: () => clock.wall() - KEEP_MS,
  });
  const fileOf = (key: string): string => path.join(folder, `${key}${SUFFIX}`);
  /** Oldest first. */
  const kept = new Map<string, Kept>();
  let held = 0;

  function keep(vote: VoteMessage, at: number, file: string | null): void {
    const key = fenceText(vote.fence);
    forget(key);
    const bytes = file === null ? (vote.bytes?.length ?? 0) : vote.output.size;
    kept.set(key, { vote, at, bytes, file });
    held += bytes;
  }

  function forget(key: string): void {
    held -= kept.get(key)?.bytes ?? 0;
    kept.delete(key);
  }

  /** The vote is removed first, because an output without a vote is cleaned up at the next start. */
  async function remove(key: string, isAcknowledged = false): Promise<void> {
    const one = kept.get(key);
    if (one === undefined) return;
    forget(key);
    await (isAcknowledged ? acknowledged.keep(key, one.at, fileOf(key)) : rm(fileOf(key), { force: true }));
    if (one.file !== null) await rm(one.file, { force: true });
  }

  async function drop(key: string, why: string): Promise<void> {
    log.warn({ fence: key }, why);
    await remove(key);
  }

  /** The oldest go first. */
  async function makeRoom(votes: number, bytes: number, dropped?: (vote: VoteMessage) => void): Promise<void> {
    for (const [key, { at, vote }] of kept) {
      if (clock.wall() - at > KEEP_MS) await drop(key, 'dropped a vote that no coordinator acknowledged for a day');
      else if (kept.size + votes > maxVotes || held + bytes > maxBytes)
        await drop(key, 'too many unacknowledged votes: the oldest was dropped');
      else return;
      dropped?.(vote);
    }
  }

  /** A damaged file yields no vote; its attempt expires and runs again elsewhere. */
  async function read(file: string): Promise<Pick<Kept, 'vote' | 'at'>[]> {
    try {
      const { at, ...rest } = unpack(await readFile(file)) as { at?: unknown };
      // Votes of an older version have no time, so their day starts now.
      return [{ vote: VoteMessage.parse(rest), at: typeof at === 'number' ? at : clock.wall() }];
    } catch (error) {
      log.warn({ file: path.basename(file), error }, 'unreadable vote dropped');
      await rm(file, { force: true });
      return [];
    }
  }

  const found: Pick<Kept, 'vote' | 'at'>[] = [];
  for (const name of await readdir(folder)) {
    const file = path.join(folder, name);
    if (name.endsWith(UNFINISHED)) await rm(file, { force: true });
    if (name.endsWith(SUFFIX)) found.push(...(await read(file)));
  }
  const files = new Set(await readdir(outputs));
  for (const { vote, at } of found.sort((a, b) => a.at - b.at || a.vote.fence.seq - b.vote.fence.seq)) {
    const key = fenceText(vote.fence);
    // The entry has neither a file nor bytes, because an older version uploaded the output before it stored the vote.
    keep(vote, at, files.delete(key) ? path.join(outputs, key) : null);
  }
  for (const name of files) await rm(path.join(outputs, name), { force: true });
  await makeRoom(0, 0);

  /** On disk when this resolves. */
  async function write(
    vote: VoteMessage,
    at: number,
    { file: name, output, moved }: { file: string; output?: string | undefined; moved: string },
  ) {
    if (output !== undefined) {
      // Move the output first, because the attempt's folder may be removed at any time. Without its vote it is ignored.
      await rename(output, moved);
      await syncFile(moved);
      await syncFolder(outputs);
    }
    await writeDurably(name, pack({ ...vote, at }));
  }

  return {
    async add(vote, output, dropped) {
      const at = clock.wall();
      await makeRoom(1, output === undefined ? (vote.bytes?.length ?? 0) : vote.output.size, dropped);
      const key = fenceText(vote.fence);
      const files = { file: fileOf(key), moved: path.join(outputs, key) };
      try {
        await write(vote, at, { ...files, output });
      } catch (error) {
        // Partial files would keep a full disk full. Report the original error, not that of the cleanup.
        for (const file of Object.values(files)) await rm(file, { force: true }).catch(() => undefined);
        throw error;
      }
      keep(vote, at, output === undefined ? null : files.moved);
    },
    acknowledge: (fence) => remove(fenceText(fence), true),
    async recall(fence) {
      const key = fenceText(fence);
      if (kept.has(key) || !(await acknowledged.takeOut(key, fileOf(key)))) return;
      // A large output is not needed: it was uploaded before the vote was sent.
      for (const { vote, at } of await read(fileOf(key))) keep(vote, at, null);
    },
    tidy: () => acknowledged.tidy(),
    settle: (fence) => remove(fenceText(fence)),
    discard: (fence) => remove(fenceText(fence)),
    outputOf: (fence) => kept.get(fenceText(fence))?.file ?? null,
    pending() {
      // Expired votes are skipped here, and removed later.
      const now = clock.wall();
      return [...kept.values()]
        .filter(({ at }) => now - at <= KEEP_MS)
        .map(({ vote }) => vote)
        .sort((a, b) => a.fence.seq - b.fence.seq);
    },
  };
}
