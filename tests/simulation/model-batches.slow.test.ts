import { Readable } from 'node:stream';
import { text as textOf } from 'node:stream/consumers';

import { describe, expect, it } from 'vitest';

import { batchRoutes } from '#gateway/dialects/openai/batches/batch-routes.ts';
import { type BatchObject, parseBatch } from '#gateway/dialects/openai/batches/batch-object.ts';
import { Batches } from '#gateway/dialects/openai/batches/batches.ts';
import { chatDialect } from '#gateway/dialects/openai/chat.ts';
import { findFile, openFile, saveFile } from '#gateway/dialects/openai/files.ts';
import type { Serve } from '#gateway/http/router.ts';
import { completeWhole } from '#gateway/inference/completion.ts';
import type { Store } from '#store/store.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { type PoolShape, SEQUENCES, simulatedPool } from '#tests/support/simulated-pool.ts';

const ENDPOINT = '/v1/chat/completions';
const BY = { keyId: 'key', tenant: 't', name: 'k', role: 'submitter' } as const;
const DOCUMENT_LENGTH = 3_000;

const range = (count: number): number[] => Array.from({ length: count }, (_, n) => n);
const bodyOf = (content: string, tokens = 8) => ({ model: 'm', max_tokens: tokens, messages: [{ role: 'user', content }] });

/** Six questions about each document, ordered by question. */
function questions(documents: number, preface = '') {
  return range(6).flatMap((q) => range(documents).map((n) => bodyOf(`${preface}${`${n} `.padEnd(DOCUMENT_LENGTH, 'x')}${q}?`)));
}

async function scene(stage: Stage, shape: PoolShape) {
  const pool = await simulatedPool(stage, shape);
  const { context, store } = pool;
  const holders: Batches[] = [];

  /** A killed coordinator never hears from the store again. */
  function coordinator(): { batches: Batches; kill: () => void } {
    let isDead = false;
    const mortal = new Proxy(store, { get: (all, name: keyof Store) => (isDead ? () => new Promise(() => {}) : all[name]) });
    const own = { ...context, args: { ...context.args, services: { ...context.args.services, store: mortal } } };
    const batches = new Batches(own, { [ENDPOINT]: (shared, call) => completeWhole(shared, chatDialect, call) });
    holders.push(batches);
    return { batches, kill: () => ((isDead = true), batches.close()) };
  }
  const first = coordinator();
  const routes = new Map<string, (call: object) => Promise<BatchObject>>();
  batchRoutes(((route: string, handler: never) => routes.set(route, handler)) as unknown as Serve, context, first.batches);

  async function submit(bodies: readonly object[], keyId: string = BY.keyId): Promise<string> {
    const text = bodies.map((body, n) => JSON.stringify({ custom_id: `${n}`, method: 'POST', url: ENDPOINT, body })).join('\n');
    const read = () => Readable.from([Buffer.from(text)]);
    const file = await saveFile(context, { tenant: 't', apiKey: keyId, purpose: 'batch', filename: 'f', read });
    const body = { input_file_id: file.id, endpoint: ENDPOINT, completion_window: '24h' };
    return (await routes.get('POST /v1/batches')?.({ body, by: { ...BY, keyId }, reply: { headers() {} } }))?.id ?? '';
  }

  async function completed(id: string): Promise<BatchObject> {
    for (let second = 0; second < 1_000 && (await store.findBatch(id))?.open === true; second++) await stage.host.advance(1_000);
    const row = await store.findBatch(id);
    if (row === null) throw new Error('there is no batch');
    expect(parseBatch(row)).toMatchObject({ status: 'completed', request_counts: { failed: 0 } });
    return parseBatch(row);
  }

  return {
    ...pool,
    first,
    coordinator,
    submit,
    completed,
    reads: (documents: number) => pool.total(({ computed }) => computed.tokens) / (documents * DOCUMENT_LENGTH),
    running: () => pool.total(({ running }) => running),
    close: () => holders.forEach((batches) => batches.close()),
  };
}

function withBatches(shape: PoolShape, play: (world: Awaited<ReturnType<typeof scene>>, stage: Stage) => Promise<void>): Promise<void> {
  return withSystem(async (stage) => {
    const world = await scene(stage, shape);
    await play(world, stage);
    world.close();
    await stage.host.advance(1_000);
  });
}

describe('a batch of questions about documents', () => {
  it.for([
    ['by question', 10, { replicas: 2 }],
    ['by document', 10, { replicas: 2 }],
    ['at random', 10, { replicas: 2 }],
    ['at random', 3, { replicas: 2 }],
    ['at random', 40, { replicas: 1 }],
    ['at random', 40, { replicas: 4, coordinators: 2 }],
  ] as const)('ordered %s does not reread its %i documents on %j', ([order, documents, shape]) =>
    withBatches(shape, async ({ submit, completed, reads, replicas }, { host }) => {
      const places = { 'by question': (n: number) => n, 'by document': (n: number) => n % documents, 'at random': () => host.random() };
      const placed = questions(documents).map((body, n) => ({ body, place: places[order](n) }));
      await completed(await submit(placed.sort((a, b) => a.place - b.place).map(({ body }) => body)));
      expect(reads(documents)).toBeLessThan(1.05);
      expect(replicas.every(({ computed }) => computed.tokens > 0)).toBe(true);
    }),
  );

  it('is divided between its documents if all lines share instructions', () =>
    withBatches({ replicas: 2 }, async ({ submit, completed, reads, running }, { host }) => {
      const id = await submit(questions(10, 'i'.repeat(600)));
      await host.advance(1_000);
      expect(running()).toBe(2 * SEQUENCES);
      await completed(id);
      expect(reads(10)).toBeLessThan(1.05 + 600 / DOCUMENT_LENGTH);
    }));

  it('shares the slots with the batch of another key, and rereads little', () =>
    withBatches({ replicas: 2 }, async ({ submit, completed, reads }) => {
      const ids = [await submit(questions(20)), await submit(questions(20, 'other'), 'other')];
      const [one, other] = [await completed(ids[0] ?? ''), await completed(ids[1] ?? '')];
      expect(Math.abs((one.completed_at ?? 0) - (other.completed_at ?? 0))).toBeLessThan(10);
      expect(reads(40)).toBeLessThan(1.3);
    }));

  it('shares the slots with another batch of its key, and rereads little', () =>
    withBatches({ replicas: 2 }, async ({ submit, completed, reads }, { host }) => {
      const first = await submit(questions(20));
      await host.advance(1_000);
      const [other, one] = [await completed(await submit(questions(20, 'other'))), await completed(first)];
      expect(Math.abs((one.completed_at ?? 0) - (other.completed_at ?? 0))).toBeLessThan(10);
      expect(reads(40)).toBeLessThan(1.3);
    }));

  it.for([
    ['a batch', 1, 3],
    ['more batches than there are slots', SEQUENCES + 1, 20],
  ] as const)('does not make a trial or a flex request of its key wait behind the lanes of %s', ([, batches, seconds]) =>
    withBatches({ replicas: 1 }, async ({ submit, completed, context, finish }, { host }) => {
      for (const _ of range(batches)) await submit(range(32 * 64).map((n) => bodyOf(`${`${n % 32} `.padEnd(400, 'x')}${n}`)));
      await host.advance(2_000);
      const trial = await completed(await submit(range(5).map((n) => bodyOf(`row ${n}`))));
      expect((trial.completed_at ?? Infinity) - trial.created_at).toBeLessThan(seconds);
      const asked = host.clock.now();
      const body = { ...bodyOf('hi'), service_tier: 'flex' };
      const chat = await finish(completeWhole(context, chatDialect, { by: BY, body, requestId: 'chat' }));
      expect((await finish(chat.over)).status).toBe(200);
      expect(host.clock.now() - asked).toBeLessThan(seconds * 1_000);
    }),
  );

  it('gives a slot to a chat at once', () =>
    withBatches({ replicas: 1 }, async ({ submit, completed, context, finish }, { host }) => {
      const id = await submit(questions(10));
      await host.advance(3_500);
      const asked = host.clock.now();
      const chat = await finish(completeWhole(context, chatDialect, { by: BY, body: bodyOf('hi'), requestId: 'chat' }));
      expect((await finish(chat.over)).status).toBe(200);
      expect(host.clock.now() - asked).toBeLessThan(300);
      await completed(id);
    }));

  it('answers each line once although a machine and its coordinator are killed', () =>
    withBatches({ replicas: 2 }, async ({ submit, completed, replicas, first, coordinator, context }, { host }) => {
      const id = await submit(questions(30));
      await host.advance(4_000);
      replicas[0]?.kill();
      await host.advance(5_000);
      first.kill();
      void coordinator().batches.hold();
      const file = await findFile(context, (await completed(id)).output_file_id ?? '', BY);
      const lines = (await textOf(await openFile(context, file))).trimEnd().split('\n');
      expect(lines.map((line) => Number(JSON.parse(line).custom_id))).toEqual(range(180));
    }));
});

describe('a batch', () => {
  it.for([
    ['nothing', ''],
    ['long instructions', 'i'.repeat(1_000)],
  ])('whose lines share %s uses the sequences of 64 replicas', ([, preface]) =>
    withBatches({ replicas: 64 }, async ({ submit, running }, { host }) => {
      await submit(range(1_500).map((n) => bodyOf(`${preface}row ${n}`, 100 + (n % 50))));
      await host.advance(4_000);
      for (const _ of range(10)) {
        await host.advance(310);
        expect(running()).toBeGreaterThanOrEqual(0.9 * 64 * SEQUENCES);
      }
    }),
  );

  it('starts more replicas, as loads that leave jobs their memory', () =>
    withBatches({ replicas: 16, loaded: 1 }, async ({ submit, running, replicas }, { host }) => {
      await submit(range(400).map((n) => bodyOf(`row ${n}`, 1_000)));
      await host.advance(45_000);
      expect(replicas.flatMap(({ loads }) => loads)).toEqual(Array(15).fill('batch'));
      expect(running()).toBe(16 * SEQUENCES);
    }));
});
