import path from 'node:path';

import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { FIRST_BYTE_TOKEN } from '#tests/support/gguf/tiny-vocabulary.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';

import { type Benchmark, median, rounded } from './benchmark.ts';
import { untilLoaded } from './failover-stream/failover-stream-fleet.ts';

const MODEL = 'tiny';
const TOKENS = 64;
const MESSAGES = [{ role: 'user', content: 'tell me of the grid' }];

const arrays = (items: object): object => ({
  anyOf: [{ type: 'null' }, ...[1, 2, 3].map((minItems) => ({ type: 'array', items, minItems }))],
});
/** Each opening bracket triples the parse paths. */
const RECURSIVE = arrays({ $ref: '#' });
/** The same, as deep as the limit on parse paths allows. */
const WIDEST = {
  ...arrays({ $ref: '#/$defs/4' }),
  $defs: Object.fromEntries([0, 1, 2, 3, 4].map((n) => [n, arrays(n === 0 ? { type: 'null' } : { $ref: `#/$defs/${n - 1}` })])),
};

const enforced = (schema: object, strict: boolean): object => ({
  response_format: { type: 'json_schema', json_schema: { name: 'tree', schema, strict } },
});
/** A request with about the same prompt and no grammar: the model is shown a schema too, and reading it takes time. */
const quoted = (schema: object): object => ({ messages: [{ role: 'system', content: JSON.stringify(schema) }, ...MESSAGES] });

/** What another tenant sends at the same moment, and the status that it must get. */
const NEIGHBOURS = {
  strict: { fields: enforced(RECURSIVE, true), status: 400 },
  notStrict: { fields: enforced(RECURSIVE, false), status: 200 },
  notStrictQuoted: { fields: quoted(RECURSIVE), status: 200 },
  widest: { fields: enforced(WIDEST, true), status: 200 },
  widestQuoted: { fields: quoted(WIDEST), status: 200 },
};
const RATIOS = ['strict/alone', 'notStrict/alone', 'notStrict/notStrictQuoted', 'widest/widestQuoted'];

export const grammar: Benchmark = {
  about: 'a request beside another tenant’s ambiguous JSON Schema, against its time alone',
  async run({ quick }) {
    const grid = await startGrid({ environment: { CORPGRID_AUDIT_SHARE: '0' } });
    try {
      const file = path.join(grid.folder, `${MODEL}.gguf`);
      writeTinyLlama(file, { contextLength: 2_048 });
      const { device } = await grid.startAgent('a', { slots: 0, models: [file], contextSize: 2_048, sequences: 4 });
      await untilLoaded(grid, device, MODEL);
      // The model repeats itself, and would have drafts only while it is alone.
      await grid.client.put(`/api/models/${MODEL}/settings`, { drafts: false });
      const ours = await keyOf(grid, 'ours');
      const theirs = await keyOf(grid, 'theirs');
      // The tiny model has random weights: the bias makes it open brackets wherever the grammar allows one.
      const bias = { [FIRST_BYTE_TOKEN + '['.charCodeAt(0)]: 100 };

      async function time(): Promise<number> {
        const started = performance.now();
        await complete(grid, ours, { max_tokens: TOKENS }, 200);
        return performance.now() - started;
      }

      async function timeBeside({ fields, status }: (typeof NEIGHBOURS)['strict']): Promise<number> {
        const [, ms] = await Promise.all([complete(grid, theirs, { max_tokens: TOKENS, logit_bias: bias, ...fields }, status), time()]);
        return ms;
      }

      for (let n = 0; n < 5; n++) await time();
      const times: Record<string, number[]> = {};
      for (let round = 0; round < (quick ? 7 : 31); round++) {
        (times['alone'] ??= []).push(await time());
        for (const [name, neighbour] of Object.entries(NEIGHBOURS)) (times[name] ??= []).push(await timeBeside(neighbour));
      }
      const ms = (name: string): number => median(times[name] ?? []);
      return {
        figures: Object.fromEntries(Object.keys(times).map((name) => [`${name}Ms`, rounded(ms(name))])),
        ratios: Object.fromEntries(
          RATIOS.map((ratio) => [
            ratio,
            rounded(
              ratio
                .split('/')
                .map(ms)
                .reduce((a, b) => a / b),
            ),
          ]),
        ),
        targets: { 'strict/alone': { atMost: 2 }, 'notStrict/notStrictQuoted': { atMost: 2 } },
        absent: {},
      };
    } finally {
      await grid.end();
    }
  },
};

async function keyOf({ client }: Grid, tenant: string): Promise<string> {
  return ((await client.post('/api/keys', { name: tenant, tenant })) as { key: string }).key;
}

async function complete({ url }: Grid, key: string, fields: object, status: number): Promise<void> {
  const response = await fetch(`${url}/v1/chat/completions`, {
    method: 'POST',
    headers: { authorization: `Bearer ${key}`, 'content-type': 'application/json' },
    body: JSON.stringify({ model: MODEL, messages: MESSAGES, temperature: 0, ...fields }),
  });
  const text = await response.text();
  if (response.status !== status) throw new Error(`expected status ${status}, got ${response.status}: ${text}`);
}
