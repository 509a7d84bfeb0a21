import { describe, expect, it } from 'vitest';

import { UPSTREAM_SIZE } from '#contract/inference/models.ts';
import { embeddingWhole, rerankWhole } from '#gateway/dialects/openai/tasks.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { POOL_MODEL, type PoolShape, SEQUENCES, simulatedPool } from '#tests/support/simulated-pool.ts';

const BY = { keyId: 'key', tenant: 't', name: 'k', role: 'submitter' } as const;
const PIECE_INPUTS = 16;
const texts = (count: number): string[] => Array.from({ length: count }, (_, n) => `${n}`);

async function scene(stage: Stage, shape: PoolShape) {
  const pool = await simulatedPool(stage, shape);
  const start = (input: string[]) => embeddingWhole(pool.context, { by: BY, body: { model: 'm', input }, requestId: 'r' });
  return {
    ...pool,
    start,
    embed: async (input: string[]) => JSON.parse(JSON.stringify(await (await start(input)).over)),
    rerank: async (documents: string[]) =>
      (await rerankWhole(pool.context, { by: BY, body: { model: 'm', query: 'q', documents, top_n: 2 }, requestId: 'r' })).over,
    inputs: () => pool.total(({ computed }) => computed.inputs),
    async usage(this: void) {
      await stage.host.advance(1_000);
      return pool.store.usageSums({ tenant: null, apiKey: null, from: 0, to: Number.MAX_SAFE_INTEGER });
    },
  };
}

function expectVectors({ body }: { body: { data: { embedding: number[] }[] } }, count: number): void {
  expect(body.data.map(({ embedding }) => String(embedding))).toEqual(texts(count));
}

describe('an embedding request', () => {
  it.for([1, 2])('takes no longer than its halves at once, and counts once, with %i coordinators', (coordinators) =>
    withSystem(async (stage) => {
      const { embed, finish, store, usage } = await scene(stage, { replicas: 2, coordinators });
      await store.setKeyLimits(BY.keyId, { requestsPerMinute: 3, tokensPerMinute: null, monthlyTokens: null });
      const began = stage.host.clock.now();
      const whole = await finish(embed(texts(1_200)));
      const between = stage.host.clock.now();
      expectVectors(whole, 1_200);
      expect(whole.body.usage.prompt_tokens).toBe(1_200);
      expect(await usage()).toMatchObject([{ requests: 1, promptTokens: 1_200 }]);
      expect((between - began) / ((1_200 * 50) / 2)).toBeLessThan(1.1);
      await finish(Promise.all([embed(texts(600)), embed(texts(600))]));
      expect(await usage()).toMatchObject([{ requests: 3, promptTokens: 2_400 }]);
    }),
  );

  it.for([PIECE_INPUTS, PIECE_INPUTS + 1, 2_048])('keeps the order of %i inputs, also while its pieces grow', (count) =>
    withSystem(async (stage) => {
      const { embed, finish } = await scene(stage, { replicas: 2, inputMs: 1 });
      expectVectors(await finish(embed(texts(count))), count);
    }),
  );

  it('starts more replicas', () =>
    withSystem(async (stage) => {
      const { embed, finish, replicas } = await scene(stage, { replicas: 4, loaded: 1 });
      await finish(embed(texts(1_200)));
      expect(replicas.map(({ computed }) => computed.inputs > 100)).toEqual([true, true, true, true]);
    }));

  it('does not start again when it loses a machine', () =>
    withSystem(async (stage) => {
      const { embed, finish, replicas, inputs, usage } = await scene(stage, { replicas: 2 });
      const reply = embed(texts(1_200));
      await stage.host.advance(24_000);
      replicas[0]?.kill();
      expectVectors(await finish(reply), 1_200);
      expect(inputs()).toBeLessThanOrEqual(1_200 + SEQUENCES * PIECE_INPUTS);
      expect(await usage()).toMatchObject([{ requests: 1, promptTokens: 1_200 }]);
    }));

  it.for([
    [1, 160],
    [3, 80],
    [4, 60],
    [8, 160],
    [8, 5],
  ] as const)('overtakes %i indexing requests of its own key with %i texts each, after one input of each slot', ([requests, count]) =>
    withSystem(async (stage) => {
      const { embed, finish, inputs } = await scene(stage, { replicas: 1 });
      const indexing = Promise.all(Array.from({ length: requests }, () => embed(texts(count))));
      await stage.host.advance(100);
      for (const query of [1, 4, 1]) {
        const before = inputs();
        expectVectors(await finish(embed(texts(query))), query);
        expect(inputs() - before).toBeLessThanOrEqual(query * SEQUENCES + 1);
      }
      for (const reply of await finish(indexing)) expectVectors(reply, count);
    }),
  );

  it.for([4, 8])('is not starved by a stream of requests with %i texts', (length) =>
    withSystem(async (stage) => {
      const { embed, finish } = await scene(stage, { replicas: 1 });
      const state = { isIndexing: true };
      const clients = Array.from({ length: 12 }, async () => {
        while (state.isIndexing) await embed(texts(length));
      });
      expectVectors(await finish(embed(texts(48))), 48);
      state.isIndexing = false;
      await finish(Promise.all(clients));
    }),
  );

  it('names an overlong input by its index in the request, and ends all pieces', () =>
    withSystem(async (stage) => {
      const { embed, finish, total, inputs } = await scene(stage, { replicas: 2 });
      const reply = await finish(embed(texts(1_200).with(300, 'too long')));
      expect(reply).toMatchObject({ status: 400, body: { error: { message: expect.stringContaining('input 300') } } });
      expect([total(({ running }) => running), inputs() < 300]).toEqual([0, true]);
    }));

  it('ends all pieces when it is cancelled', () =>
    withSystem(async (stage) => {
      const { start, finish, total } = await scene(stage, { replicas: 2 });
      const whole = await finish(start(texts(1_200)));
      await stage.host.advance(5_000);
      whole.cancel();
      expect([(await finish(whole.over)).status, total(({ running }) => running)]).toEqual([503, 0]);
    }));

  it('does not mix the vectors of two files', () =>
    withSystem(async (stage) => {
      const found = { model: { ...POOL_MODEL, sha256: 'b'.repeat(64) } };
      const { embed, finish, inputs } = await scene(stage, { replicas: 2, found });
      expect([(await finish(embed(texts(100)))).body.error.message, inputs()]).toEqual([expect.stringContaining('was replaced'), 0]);
    }));
});

it('a reranking of one piece is a query', () =>
  withSystem(async (stage) => {
    const { rerank, finish, inputs } = await scene(stage, { replicas: 1 });
    const large = rerank(Array<string>(400).fill('0.1'));
    await stage.host.advance(100);
    const before = inputs();
    await finish(rerank(Array<string>(5).fill('0.1')));
    expect(inputs() - before).toBeLessThanOrEqual(5 * SEQUENCES + 1);
    await finish(large);
  }));

it('a reranking uses both replicas, and returns the best of all pieces', () =>
  withSystem(async (stage) => {
    const { rerank, finish, replicas } = await scene(stage, { replicas: 2 });
    const { body } = await finish(rerank(Array<string>(100).fill('0.1').with(3, '0.8').with(97, '0.9')));
    expect(body).toMatchObject({ results: [{ index: 97 }, { index: 3 }] });
    expect(replicas.map(({ computed }) => computed.inputs > 0)).toEqual([true, true]);
  }));

it.for([
  ['embed', 'upstreams', 1],
  ['rerank', 'upstreams', 1],
  ['embed', 'servers', 1],
  ['embed', 'identified servers', 2],
  ['rerank', 'identified servers', 1],
] as const)('a request to %s on two %s uses %i of them', ([task, kind, used]) =>
  withSystem(async (stage) => {
    const found = {
      model: { ...POOL_MODEL, size: UPSTREAM_SIZE },
      isServer: kind !== 'upstreams',
      hasUnidentifiedWeights: kind !== 'identified servers',
    };
    const pool = await scene(stage, { replicas: 2, found });
    await pool.finish<unknown>(pool[task](texts(100)));
    expect(pool.total(({ computed }) => Number(computed.inputs > 0))).toBe(used);
  }),
);
