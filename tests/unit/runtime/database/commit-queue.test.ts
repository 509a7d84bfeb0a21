import * as fc from 'fast-check';
import { afterEach, describe, expect, it } from 'vitest';

import { pause } from '#runtime/actor/pause.ts';
import { createCommitQueue, type CommitQueueOptions } from '#runtime/database/commit-queue.ts';
import { type VirtualHost, virtualHost } from '#runtime/simulation/virtual-host.ts';

const COMMIT_MS = 20;
const hosts: VirtualHost[] = [];

afterEach(() => {
  expect(
    hosts
      .splice(0)
      .map((host) => host.pendingTimers)
      .filter((timers) => timers > 0),
  ).toEqual([]);
});

function failure(code: string): Error {
  return Object.assign(new Error(`failed with ${code}`), { code });
}

/** A commit queue whose commits take 20 virtual ms, return each change times ten, and are recorded with their time. */
function commitQueueUnderTest(options: Partial<CommitQueueOptions<number, number>> = {}) {
  const host = virtualHost(7);
  hosts.push(host);
  const start = host.clock.now();
  const commits: { at: number; batch: readonly number[] }[] = [];
  let running = 0;
  const commitQueue = createCommitQueue<number, number>({
    host,
    async commit(batch) {
      running += 1;
      expect(running, 'one commit at a time').toBe(1);
      commits.push({ at: host.clock.now() - start, batch });
      await pause(host, COMMIT_MS);
      running -= 1;
      return batch.map((change) => change * 10);
    },
    ...options,
  });
  return { host, commitQueue, commits };
}

describe('batches', () => {
  it('commits at once when idle, together with what arrives in the same event-loop iteration', async () => {
    const { host, commitQueue, commits } = commitQueueUnderTest();
    const answers = Promise.all([commitQueue.submit(1), commitQueue.submit(2), commitQueue.submit(3)]);
    await host.advance(COMMIT_MS);
    expect(await answers).toEqual([10, 20, 30]);
    expect(commits).toEqual([{ at: 0, batch: [1, 2, 3] }]);
  });

  it('resolves `answered` when all earlier changes have their results, including failures, regardless of later ones', async () => {
    const { host, commitQueue } = commitQueueUnderTest({
      async commit() {
        await pause(host, COMMIT_MS);
        throw failure('23505');
      },
    });
    await commitQueue.answered();
    let received = false;
    void commitQueue.submit(1).catch(() => undefined);
    void commitQueue.answered().then(() => (received = true));
    await host.advance(1);
    const later = commitQueue.submit(2).catch(() => 'failed later');
    await host.advance(COMMIT_MS - 2);
    expect(received).toBe(false);
    await host.advance(1);
    expect(received).toBe(true);
    await host.advance(COMMIT_MS);
    expect(await later).toBe('failed later');
  });

  it('returns no result before the commit has ended', async () => {
    const { host, commitQueue } = commitQueueUnderTest();
    let answered = false;
    void commitQueue.submit(1).then(() => (answered = true));
    await host.advance(COMMIT_MS - 1);
    expect(answered).toBe(false);
    await host.advance(1);
    expect(answered).toBe(true);
  });

  it('forms the next batch from what arrives during a commit, without further delay', async () => {
    const { host, commitQueue, commits } = commitQueueUnderTest();
    const answers = [commitQueue.submit(1)];
    await host.advance(5);
    answers.push(commitQueue.submit(2));
    await host.advance(4);
    answers.push(commitQueue.submit(3));
    await host.advance(100);
    expect(await Promise.all(answers)).toEqual([10, 20, 30]);
    expect(commits).toEqual([
      { at: 0, batch: [1] },
      { at: COMMIT_MS, batch: [2, 3] },
    ]);
  });

  it('lets a recent change wait for others for at most maxDelayMs', async () => {
    const { host, commitQueue, commits } = commitQueueUnderTest({ maxDelayMs: 10 });
    const answers = [commitQueue.submit(1)];
    await host.advance(17);
    answers.push(commitQueue.submit(2));
    await host.advance(8);
    answers.push(commitQueue.submit(3));
    await host.advance(100);
    await Promise.all(answers);
    expect(commits).toEqual([
      { at: 0, batch: [1] },
      { at: 27, batch: [2, 3] },
    ]);
  });

  it('stops waiting when a batch is full', async () => {
    const { host, commitQueue, commits } = commitQueueUnderTest({ maxDelayMs: 10, maxBatch: 2 });
    const answers = [commitQueue.submit(1)];
    await host.advance(19);
    answers.push(commitQueue.submit(2));
    await host.advance(2);
    answers.push(commitQueue.submit(3));
    await host.advance(100);
    await Promise.all(answers);
    expect(commits).toEqual([
      { at: 0, batch: [1] },
      { at: 21, batch: [2, 3] },
    ]);
  });

  it('stops waiting for an urgent change, and commits the earlier ones with it', async () => {
    const { host, commitQueue, commits } = commitQueueUnderTest({ maxDelayMs: 50 });
    const answers = [commitQueue.submit(1)];
    await host.advance(COMMIT_MS - 1);
    answers.push(commitQueue.submit(2));
    await host.advance(2);
    answers.push(commitQueue.submitUnbounded([3], { soon: true }).then(([answer = 0]) => answer));
    await host.advance(COMMIT_MS - 1);
    answers.push(commitQueue.submit(4));
    await host.advance(100);
    expect(await Promise.all(answers)).toEqual([10, 20, 30, 40]);
    expect(commits).toEqual([
      { at: 0, batch: [1] },
      { at: COMMIT_MS + 1, batch: [2, 3] },
      { at: 2 * COMMIT_MS + 50, batch: [4] },
    ]);
  });

  it('never exceeds maxBatch and keeps the order', async () => {
    const { host, commitQueue, commits } = commitQueueUnderTest({ maxBatch: 3 });
    const answers = Promise.all([1, 2, 3, 4, 5, 6, 7].map((change) => commitQueue.submit(change)));
    await host.advance(1_000);
    expect(await answers).toEqual([10, 20, 30, 40, 50, 60, 70]);
    expect(commits.map(({ batch }) => batch)).toEqual([[1, 2, 3], [4, 5, 6], [7]]);
  });
});

describe('failures', () => {
  it('keeps changes that were submitted together in one commit, and returns their outcomes together', async () => {
    const { host, commitQueue, commits } = commitQueueUnderTest({ maxBatch: 3 });
    const answers = Promise.all([
      commitQueue.submitAll([1, 2]),
      commitQueue.submitAll([3, 4]),
      commitQueue.submitAll([5, 6, 7, 8]),
      commitQueue.submit(9),
    ]);
    await host.advance(1_000);
    expect(await answers).toEqual([[10, 20], [30, 40], [50, 60, 70, 80], 90]);
    expect(commits.map(({ batch }) => batch)).toEqual([[1, 2], [3, 4], [5, 6, 7, 8], [9]]);
  });

  it('retries the whole batch while the database is unavailable', async () => {
    const batches: (readonly number[])[] = [];
    const { host, commitQueue } = commitQueueUnderTest({
      commit: async (batch) => {
        batches.push(batch);
        if (batches.length < 4) throw failure('ECONNREFUSED');
        return batch.map((change) => -change);
      },
    });
    const answers = Promise.all([commitQueue.submit(1), commitQueue.submit(2)]);
    await host.advance(10_000);
    expect(await answers).toEqual([-1, -2]);
    expect(batches).toEqual([
      [1, 2],
      [1, 2],
      [1, 2],
      [1, 2],
    ]);
  });

  it('rejects all changes if the database stays unavailable', async () => {
    const { host, commitQueue } = commitQueueUnderTest({ attempts: 3, commit: () => Promise.reject(failure('57P03')) });
    const answers = Promise.allSettled([commitQueue.submit(1), commitQueue.submit(2)]);
    await host.advance(60_000);
    expect(await answers).toMatchObject([
      { status: 'rejected', reason: { code: '57P03' } },
      { status: 'rejected', reason: { code: '57P03' } },
    ]);
    await commitQueue.idle();
  });

  it('rejects only the one bad change of a batch', async () => {
    const tried: (readonly number[])[] = [];
    const { host, commitQueue } = commitQueueUnderTest({
      commit: async (batch) => {
        tried.push(batch);
        if (batch.includes(5)) throw failure('23505');
        return batch.map((change) => change * 10);
      },
    });
    const answers = Promise.allSettled([1, 2, 3, 4, 5, 6, 7].map((change) => commitQueue.submit(change)));
    await host.advance(1);
    expect((await answers).map((each) => (each.status === 'fulfilled' ? each.value : (each.reason as Error).message))).toEqual([
      10,
      20,
      30,
      40,
      'failed with 23505',
      60,
      70,
    ]);
    expect(tried).toEqual([[1, 2, 3, 4, 5, 6, 7], [1, 2, 3, 4], [5, 6, 7], [5, 6], [5], [6], [7]]);
  });

  it('continues with the next batch after a bad one', async () => {
    const { host, commitQueue } = commitQueueUnderTest({
      maxBatch: 1,
      commit: async (batch) => (batch[0] === 1 ? Promise.reject(failure('22003')) : batch),
    });
    const answers = Promise.allSettled([commitQueue.submit(1), commitQueue.submit(2)]);
    await host.advance(100);
    expect((await answers).map((each) => each.status)).toEqual(['rejected', 'fulfilled']);
  });

  it('rejects all changes if the number of outcomes is wrong', async () => {
    const { host, commitQueue } = commitQueueUnderTest({ commit: async () => [1] });
    const answers = Promise.allSettled([commitQueue.submit(1), commitQueue.submit(2)]);
    await host.advance(1);
    expect((await answers).map((each) => (each.status === 'rejected' ? (each.reason as Error).message : 'answered'))).toEqual([
      'A commit of 2 changes returned 1 outcomes.',
      'A commit of 2 changes returned 1 outcomes.',
    ]);
  });
});

describe('limits and closing', () => {
  it('refuses with BUSY when the queue is full, and accepts changes again afterwards', async () => {
    const { host, commitQueue } = commitQueueUnderTest({ maxQueued: 2 });
    const taken = [commitQueue.submit(1)];
    await host.advance(1);
    taken.push(commitQueue.submit(2), commitQueue.submit(3));
    await expect(commitQueue.submit(4)).rejects.toMatchObject({ code: 'BUSY' });
    await host.advance(100);
    expect(await Promise.all(taken)).toEqual([10, 20, 30]);
    const again = commitQueue.submit(5);
    await host.advance(100);
    expect(await again).toBe(50);
  });

  it('accepts submitUnbounded even when it is full, in order, and includes it in `answered`', async () => {
    const { host, commitQueue } = commitQueueUnderTest({ maxQueued: 2 });
    const taken = [commitQueue.submit(1), commitQueue.submit(2)];
    const owed = commitQueue.submitUnbounded([3, 4]);
    let answered = false;
    void commitQueue.answered().then(() => (answered = true));
    await expect(commitQueue.submit(5)).rejects.toMatchObject({ code: 'BUSY' });
    expect(answered).toBe(false);
    await host.advance(100);
    expect([await Promise.all(taken), await owed, answered]).toEqual([[10, 20], [30, 40], true]);
  });

  it('is idle at once without work, and otherwise after the last commit', async () => {
    const { host, commitQueue } = commitQueueUnderTest({ maxBatch: 1 });
    await commitQueue.idle();
    void commitQueue.submit(1);
    void commitQueue.submit(2);
    let idle = false;
    void commitQueue.idle().then(() => (idle = true));
    await host.advance(2 * COMMIT_MS - 1);
    expect(idle).toBe(false);
    await host.advance(1);
    expect(idle).toBe(true);
  });

  it('close commits the queued changes, then refuses new ones', async () => {
    const { host, commitQueue, commits } = commitQueueUnderTest({ maxDelayMs: 1_000 });
    const answers = [commitQueue.submit(1)];
    await host.advance(5);
    answers.push(commitQueue.submit(2));
    await host.advance(COMMIT_MS);
    const closed = commitQueue.close();
    await expect(commitQueue.submit(3)).rejects.toMatchObject({ code: 'UNREACHABLE' });
    await host.advance(COMMIT_MS);
    await closed;
    expect(await Promise.all(answers)).toEqual([10, 20]);
    expect(commits).toEqual([
      { at: 0, batch: [1] },
      { at: 25, batch: [2] },
    ]);
    await commitQueue.close();
  });
});

it('every change of a random history is committed once, in order, and gets its own outcome', async () => {
  const history = fc.array(fc.record({ waitMs: fc.integer({ min: 0, max: 30 }), count: fc.integer({ min: 1, max: 7 }) }), {
    maxLength: 20,
  });
  await fc.assert(
    fc.property(history, fc.integer({ min: 1, max: 5 }), fc.integer({ min: 0, max: 25 }), async (steps, maxBatch, maxDelayMs) => {
      const { host, commitQueue, commits } = commitQueueUnderTest({ maxBatch, maxDelayMs });
      const answers: Promise<number>[] = [];
      for (const { waitMs, count } of steps) {
        await host.advance(waitMs);
        for (let made = 0; made < count; made += 1) answers.push(commitQueue.submit(answers.length));
      }
      await host.advance(answers.length * (COMMIT_MS + maxDelayMs) + 1);
      await commitQueue.idle();
      const expected = answers.map((_, index) => index);
      expect(await Promise.all(answers)).toEqual(expected.map((index) => index * 10));
      expect(commits.flatMap(({ batch }) => batch)).toEqual(expected);
      expect(Math.max(0, ...commits.map(({ batch }) => batch.length))).toBeLessThanOrEqual(maxBatch);
    }),
    { numRuns: 60 },
  );
});
