import { describe, expect, it } from 'vitest';

import { DownloadTurns } from '#runtime/objects/download-turns.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

const MB = 1_000_000;
const CHUNK = new Uint8Array(5 * MB);
const TICK_MS = 50;

interface Machine {
  /** MB per second. */
  readonly speed: number;
  readonly object?: string;
  readonly leavesAtMs?: number;
  /** It fetches the object in this many consecutive ranges. */
  readonly ranges?: number;
}

async function* source(count: number) {
  for (let n = 0; n < count; n++) yield CHUNK;
}

/** Simulates a link that its active downloads share equally. Returns, in virtual time, when each ended and its longest silence. */
async function simulate(linkSpeed: number, machines: readonly Machine[], chunks: number, untilMs = 3_000_000) {
  const host = virtualHost(1);
  const turns = new DownloadTurns(host);
  const sending = new Set<{ speed: number; left: number; sent(): void }>();
  async function* download(object: string, ranges: number, closed: AbortSignal) {
    const length = (chunks / ranges) * CHUNK.length;
    for (let n = 0; n < ranges; n++) {
      if (n > 0) await new Promise<void>((resolve) => host.scheduler.after(TICK_MS, resolve));
      yield* turns.pace({ object, start: n * length, length }, source(chunks / ranges), closed);
    }
  }
  const runs = machines.map(({ speed, object = 'model', leavesAtMs = untilMs, ranges = 1 }) => {
    const run = { seconds: Infinity, bytes: 0, silenceMs: 0, isOver: false };
    const closed = new AbortController();
    const leaving = host.scheduler.after(leavesAtMs, () => closed.abort());
    void (async () => {
      let lastAt = 0;
      for await (const { length } of download(object, ranges, closed.signal)) {
        run.silenceMs = Math.max(run.silenceMs, host.clock.now() - start - lastAt);
        if (length > 1) await new Promise<void>((sent) => sending.add({ speed, left: length, sent }));
        [run.bytes, lastAt] = [run.bytes + length, host.clock.now() - start];
      }
      if (!closed.signal.aborted) run.seconds = lastAt / 1000;
      run.isOver = true;
      leaving.cancel();
    })();
    return run;
  });
  const start = host.clock.now();
  while (host.clock.now() - start < untilMs && runs.some(({ isOver }) => !isOver)) {
    await host.advance(TICK_MS);
    let free = linkSpeed;
    for (const [n, flow] of [...sending].sort((a, b) => a.speed - b.speed).entries()) {
      const speed = Math.min(flow.speed, free / (sending.size - n));
      [free, flow.left] = [free - speed, flow.left - (speed * MB * TICK_MS) / 1000];
    }
    for (const flow of sending) if (flow.left <= 0 && sending.delete(flow)) flow.sent();
    await host.settle();
  }
  return { runs, timers: host.pendingTimers };
}

const fleet = (length: number, speed: number): Machine[] => Array.from({ length }, () => ({ speed }));

describe('downloads of one large object', () => {
  it('take turns on a link that one fills, and each gets all its bytes without a silence that counts as a stall', async () => {
    const { runs, timers } = await simulate(100, fleet(10, 100), 400);
    expect(runs[0]?.seconds).toBeLessThan(1.2 * 20);
    expect(runs.at(-1)?.seconds).toBeLessThan(1.15 * 200);
    expect(new Set(runs.map(({ bytes }) => bytes))).toEqual(new Set([2000 * MB]));
    expect(Math.max(...runs.map(({ silenceMs }) => silenceMs))).toBeLessThan(5_000);
    expect(timers).toBe(0);
  });

  it('keep their turn from one range to the next', async () => {
    const machines = fleet(10, 100).map((machine) => ({ ...machine, ranges: 4 }));
    const { runs } = await simulate(100, machines, 400);
    for (const [n, { seconds }] of runs.entries()) expect(seconds).toBeLessThan(1.2 * 20 * (n + 1));
    expect(new Set(runs.map(({ bytes }) => bytes))).toEqual(new Set([2000 * MB]));
  });

  it.each([
    { afterMs: 0, starts: [1, CHUNK.length, CHUNK.length], running: [false, true, false] },
    { afterMs: 31_000, starts: [CHUNK.length], running: [false] },
  ])('give the place of a completed range only to the first that continues it in time: $running', async ({ afterMs, starts, running }) => {
    const host = virtualHost(1);
    const turns = new DownloadTurns(host);
    const request = (start: number) =>
      turns.pace({ object: 'model', start, length: CHUNK.length }, source(1), new AbortController().signal);
    const first = request(0);
    await first.next();
    const second = request(2).next();
    await Promise.all([first.next(), second]);
    await host.advance(afterMs);
    const pieces = starts.map((start) => request(start).next());
    await host.settle();
    await host.advance(2_000);
    expect((await Promise.all(pieces)).map(({ value }) => value.length > 1)).toEqual(running);
  });

  it('run together as far as the link serves them at full speed', async () => {
    const { runs } = await simulate(200, fleet(40, 20), 240);
    expect(runs[0]?.seconds).toBeLessThan(1.2 * 60);
    expect(Math.max(...runs.map(({ seconds }) => seconds))).toBeLessThan(1.25 * 240);
  });

  it.each([0, 2])('do not wait for machines that read %i MB per second', async (speed) => {
    const { runs } = await simulate(100, [...fleet(3, speed), { speed: 100 }], 200, 60_000);
    expect(runs[3]?.seconds).toBeLessThan(35);
  });

  it.each([1, 4])('pass a slow machine that %i stalled ones follow', async (stalled) => {
    const { runs } = await simulate(100, [{ speed: 10 }, ...fleet(stalled, 0), { speed: 100 }], 2_000, 600_000);
    expect([runs[0]?.seconds, runs.at(-1)?.bytes]).toEqual([Infinity, 10_000 * MB]);
  });

  it('lose the place of a machine that leaves, whether it had its turn or not', async () => {
    const { runs, timers } = await simulate(100, [{ speed: 100, leavesAtMs: 1_000 }, { speed: 100, leavesAtMs: 500 }, { speed: 100 }], 40);
    expect([runs[2]?.seconds, timers]).toEqual([expect.closeTo(3, 0), 0]);
  });

  it('do not hold up another object', async () => {
    const { runs } = await simulate(100, [...fleet(5, 100), { speed: 100, object: 'input' }], 20);
    expect(runs[5]?.seconds).toBeCloseTo(2, 0);
  });
});
