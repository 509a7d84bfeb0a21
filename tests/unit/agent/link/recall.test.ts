import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { KEEP_MS, openJournal, type Journal } from '#agent/link/journal.ts';
import { VoteLog } from '#agent/link/vote-log.ts';
import type { Log } from '#runtime/observe/log.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { fence, openScene, run, vote } from './scene.ts';

const log: Log = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {}, child: () => log };

async function recalled(journal: Journal, ...seqs: readonly number[]): Promise<number[]> {
  for (const seq of seqs) await journal.recall(fence(seq));
  return journal.pending().map((one) => one.fence.seq);
}

async function acknowledgedIn(folder: string) {
  return (await VoteLog.open(path.join(folder, 'votes.journal'), log)).found.filter(({ isAcknowledged }) => isAcknowledged);
}

describe('an acknowledged vote', () => {
  it('is sent again when the grid asks for it, and only then; a refused one is not', async () => {
    const { session, events, reported, pass } = await openScene();
    events.onOpen({ resumed: false });
    for (const seq of [1, 2, 3]) {
      await events.onMessage(run(seq));
      session.finished({ vote: vote(seq) });
    }
    await expect.poll(() => reported.length).toBe(3);
    reported.length = 0;
    await events.onMessage({ type: 'votesAccepted', fences: [fence(1), fence(2)] });
    await events.onMessage({ type: 'voteSettled', fence: fence(3), outcome: 'refused' });
    expect(await session.report(undefined, { timeoutMs: 5_000 })).toMatchObject({ unsettledVotes: 0 });
    await events.onMessage({ type: 'recall', fences: [fence(2), fence(3), fence(4)] });
    await expect.poll(() => reported).toEqual([vote(2)]);
    await events.onMessage({ type: 'voteSettled', fence: fence(2), outcome: 'accepted' });
    events.onOpen({ resumed: false });
    await pass(100);
    expect(reported).toHaveLength(1);
    await events.onMessage({ type: 'recall', fences: [fence(2)] });
    await expect.poll(() => reported).toEqual([vote(2), vote(2)]);
  });

  it('is sent before a new lease starts, and heartbeats continue while a slow disk reads it', async () => {
    const slow = Promise.withResolvers<void>();
    const { session, events, reported, began, heartbeats, pass } = await openScene({
      disk: (journal) => ({ ...journal, recall: (one) => slow.promise.then(() => journal.recall(one)) }),
    });
    events.onOpen({ resumed: false });
    for (const seq of [1, 2]) await events.onMessage(run(seq));
    session.finished({ vote: vote(1) });
    await expect.poll(() => reported.length).toBe(1);
    await events.onMessage({ type: 'votesAccepted', fences: [fence(1)] });
    void events.onMessage({ type: 'recall', fences: [fence(1)] });
    const obeyed = events.onMessage(run(3));
    await pass(4_000);
    expect(heartbeats.length).toBeGreaterThan(3);
    expect(began).toEqual([1, 2]);
    slow.resolve();
    await obeyed;
    expect(began).toEqual([1, 2, 3]);
    expect(reported).toEqual([vote(1), vote(1)]);
  });

  it('outlives its agent, for a day', async () => {
    const folder = await temporaryFolder('journal');
    let now = 1_000;
    const open = (): Promise<Journal> => openJournal(folder, log, { clock: { wall: () => now } });
    const first = await open();
    for (const seq of [1, 2]) {
      await first.add(vote(seq));
      await first.acknowledge(fence(seq));
    }
    now += KEEP_MS;
    const second = await open();
    expect([await recalled(second), await recalled(second, 1)]).toEqual([[], [1]]);
    now += 1;
    await second.tidy();
    expect(await acknowledgedIn(folder)).toEqual([]);
  });

  it('is evicted for newer ones, and never displaces an unacknowledged vote', async () => {
    const folder = await temporaryFolder('journal');
    const journal = await openJournal(folder, log, { clock: { wall: () => 1_000 }, maxVotes: 2, maxAcknowledged: 2 });
    await journal.add(vote(1));
    for (const seq of [2, 3, 4]) {
      await journal.add(vote(seq));
      await journal.acknowledge(fence(seq));
    }
    expect(await acknowledgedIn(folder)).toHaveLength(2);
    expect(await recalled(journal, 2, 3, 4)).toEqual([1, 3, 4]);
  });
});
