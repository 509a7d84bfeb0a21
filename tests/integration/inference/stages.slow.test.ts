import path from 'node:path';

import { expect, it } from 'vitest';

import type { GenerationRequest, SamplingOptions } from '#contract/inference/generation.ts';
import { TOKEN_OVERHEAD_BYTES } from '#contract/inference/stage-frame.ts';
import { WIDTH, writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { modelOnTrial, sampling } from './model-on-trial.ts';
import { complete, compute, resultOf, startRing } from './stage-ring.ts';

const messages = [{ role: 'user' as const, content: 'Tell me of a lighthouse' }];
const ask = (changes: Partial<SamplingOptions> = {}): GenerationRequest => ({
  messages,
  sampling: sampling({ temperature: 1.2, seedPerPosition: true, ...changes }),
});

async function modelFile(): Promise<string> {
  const file = path.join(await temporaryFolder('stages'), 'tiny.gguf');
  writeTinyLlama(file, { layers: 6 });
  return file;
}

it('a split model samples like the whole one, and each passes the audit of the other', async () => {
  const file = await modelFile();
  const { model: whole } = await modelOnTrial(file, { isDedicated: true });
  const [{ head }] = await Promise.all([startRing(file, [2, 4]), whole.load()]);
  const requests = [
    ask({ topK: 20, topP: 0.9, minP: 0.01, frequencyPenalty: 0.5, logitBias: [{ token: 300, bias: 3 }] }),
    ask({ unsortedDraws: true, repetition: { penalty: 1.3, window: 16 }, presencePenalty: 0.4 }),
    ask({ logprobs: 3 }),
    { ...ask(), grammar: 'root ::= [a-m ]{30}' },
  ];
  for (const request of requests) {
    const [own, other] = [
      await resultOf(head.model, { ...request, deterministic: true }),
      await resultOf(whole, { ...request, deterministic: true }),
    ];
    expect([own.ids, own.text, own.outcome]).toEqual([other.ids, other.text, other.outcome]);
    for (const auditor of [head.model, whole]) {
      const { values } = await compute(auditor, { kind: 'audit', request, tokens: own.ids, outcome: own.outcome.outcome as 'stop' });
      const gaps = values.flatMap((each) => each.gaps ?? []);
      expect(gaps).toHaveLength(own.ids.length + 1);
      expect(Math.max(...gaps)).toBeLessThan(0.005);
    }
  }
  expect((await compute(head.model, { kind: 'embedding', inputs: ['a'] })).outcome).toMatchObject({ code: 'UNSUPPORTED' });
});

it('stages work at the same time, and a completion survives a bad frame, a lost frame and a frozen stage', async () => {
  const ring = await startRing(await modelFile(), [2, 4], { routeTimeoutMs: 5_000, limits: { frozenMs: 3_000 } });
  const { head, stages, failures } = ring;
  const request = { ...ask(), deterministic: true };
  const expected = await resultOf(head.model, request);

  // The second stage returns the prompt's first piece while the first stage's later results are still withheld.
  const withheld: (() => void)[] = [];
  let [toSecond, toHead] = [0, 0];
  ring.relay = (frame, to, deliver) => {
    if (to === 2) toHead += 1;
    if (to === 1 && ++toSecond > 1) withheld.push(() => deliver(frame));
    else deliver(frame);
  };
  const long = complete(head.model, {
    prompt: Array.from({ length: 700 }, (_, n) => 260 + (n % 100)),
    sampling: sampling({ maxTokens: 1 }),
  });
  await waitUntil('three pieces are in the ring', () => withheld.length === 2 && toHead === 1);
  ring.relay = (frame, _to, deliver) => deliver(frame);
  for (const deliver of withheld) deliver();
  expect(await long.ended).toMatchObject({ outcome: 'length' });

  async function survives(fault: (frame: Uint8Array) => Uint8Array | undefined, noticed: () => Promise<void>): Promise<void> {
    let count = 0;
    ring.relay = (frame, to, deliver) => {
      const isFault = to === 1 && frame.length === 4 * WIDTH + TOKEN_OVERHEAD_BYTES && ++count === 10;
      const passed = isFault ? fault(frame) : frame;
      if (passed !== undefined) deliver(passed);
    };
    const result = resultOf(head.model, request);
    await noticed();
    ring.reroute();
    expect(await result).toEqual(expected);
  }
  const failed = (stage: number, code: string) => async () => {
    await waitUntil(code, () => failures.length > 0, 30_000);
    expect(failures.splice(0)).toMatchObject([{ stage, code }]);
  };
  await survives((frame) => Uint8Array.from(frame).fill(0xff, -4), failed(1, 'BAD_FRAME'));
  await survives(() => undefined, failed(2, 'ROUTE_SILENT'));
  const second = stages[1]?.model as (typeof head)['model'];
  await survives(
    (frame) => (process.kill(-Number(second.pid), 'SIGSTOP'), frame),
    async () => {
      await waitUntil('the stage is killed', () => second.absent, 30_000);
      expect(ring.states.at(-1)).toEqual([1, 'failed', expect.stringContaining('frozen')]);
      await second.load();
    },
  );

  head.hold();
  const held = complete(head.model, request);
  held.handle.cancel();
  expect(await held.ended).toMatchObject({ outcome: 'cancelled' });
});
