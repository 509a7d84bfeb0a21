import { expect, it } from 'vitest';

import { Batches } from '#agent/inference/llama-cpp/batches.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

/** Batches of 8 rows on an engine that takes 10 ms for each, and 1 ms to read a result. */
function setUp({ isSerial = false, fails = false } = {}) {
  const host = virtualHost(1);
  const takes = (ms: number): Promise<void> => new Promise((resolve) => host.scheduler.after(ms, resolve));
  const events: string[] = [];
  const order = { apart: false };
  let sequences: number[] = [];
  const context = {
    setThreads() {},
    initBatch: () => void (sequences = []),
    addToBatch(sequence: number) {
      sequences.push(sequence);
      return new Uint32Array();
    },
    async decodeBatch() {
      events.push(`batch ${sequences.join(' ')}`);
      await takes(10);
      if (fails) throw new Error('the batch failed');
    },
  };
  const batches = new Batches({ context, size: 8, order, threads: () => 1, isSerial, onBatch() {} });
  const submit = (sequence: number, rows = 1, outputs: number[] = []): Promise<number> =>
    batches.submit({
      sequence,
      position: 0,
      tokens: Array.from({ length: rows }, () => 0),
      outputs,
      async read() {
        if (outputs.length === 0) return 0;
        await takes(1);
        if (sequence === 7) throw new Error('no token');
        return host.clock.now();
      },
    });
  return { host, takes, events, order, batches, submit };
}

it('orders a batch by sequence, and in reverse to have each computed separately', async () => {
  const { host, events, order, submit } = setUp();
  for (const apart of [false, true]) {
    order.apart = apart;
    for (const sequence of [3, 0, 2]) void submit(sequence);
    await host.advance(20);
  }
  expect(events).toEqual(['batch 0 2 3', 'batch 3 2 0']);
});

it('leaves a part that does not fit for the next batch', async () => {
  const { host, events, submit } = setUp();
  for (const [sequence, rows] of [5, 5, 1].entries()) void submit(sequence, rows);
  await host.advance(30);
  expect(events).toEqual(['batch 0 2', 'batch 1']);
});

it('reads first rows concurrently, and other rows one part after the other', async () => {
  const { host, submit } = setUp();
  for (const [rows, apartMs] of [
    [1, 0],
    [2, 1],
  ] as const) {
    // prettier-ignore
    const reads = Promise.all([submit(0, 1, [0]), submit(1, rows, [rows - 1])]);
    await host.advance(20);
    const [first, second] = await reads;
    expect(second - first).toBe(apartMs);
  }
});

it.each([
  { fails: false, expected: { status: 'fulfilled', value: 1 } },
  { fails: true, expected: { status: 'rejected', reason: new Error('the batch failed') } },
])('with a serial pool a read is queued at once, and counts only if its batch succeeds (fails: $fails)', async ({ fails, expected }) => {
  const { host, submit } = setUp({ isSerial: true, fails });
  const start = host.clock.now();
  const results = Promise.allSettled([submit(0, 1, [0]).then((readAt) => readAt - start)]);
  await host.advance(20);
  expect(await results).toEqual([expected]);
});

it('a failed read fails only its own part', async () => {
  const { host, submit } = setUp();
  const results = Promise.allSettled([submit(7, 1, [0]), submit(1, 1, [0])]);
  await host.advance(20);
  expect((await results).map(({ status }) => status)).toEqual(['rejected', 'fulfilled']);
});

it('other work never overlaps a batch, and neither starves the other', async () => {
  const { host, takes, events, batches, submit } = setUp();
  async function work(): Promise<void> {
    events.push('begin');
    await takes(5);
    events.push('end');
  }
  void (async () => {
    for (let n = 0; n < 2; n++) await batches.between(work);
  })();
  void submit(0);
  await host.advance(14);
  expect(events).toEqual(['begin', 'end', 'batch 0']);
  await host.advance(10);
  expect(events.slice(3)).toEqual(['begin', 'end']);
});
