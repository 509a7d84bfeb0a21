import path from 'node:path';

import { expect, it } from 'vitest';

import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { SamplingOptions } from '#contract/inference/sampling.ts';
import { TOKEN_OVERHEAD_BYTES } from '#contract/inference/stage-frame.ts';
import { WIDTH, writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { pidOf } from '#tests/support/process-list.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { modelOnTrial, sampling } from './model-on-trial.ts';
import { complete, compute, resultOf, startRing } from './stage-ring.ts';

const messages = [{ role: 'user' as const, content: 'Tell me of a lighthouse' }];
const ask = (changes: Partial<SamplingOptions> = {}): GenerationRequest => ({
  messages,
  sampling: sampling({ temperature: 1.2, ...changes }),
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
    ask({ repetition: { penalty: 1.3, window: 16 }, presencePenalty: 0.4 }),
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
      const { values } = await compute(auditor, {
        kind: 'audit',
        textFrom: 0,
        request,
        tokens: own.ids,
        outcome: own.outcome.outcome as 'stop',
      });
      const gaps = values.flatMap((each) => each.gaps ?? []);
      expect(gaps).toHaveLength(own.ids.length + 1);
      expect(Math.max(...gaps)).toBeLessThan(0.005);
    }
  }
  expect((await compute(head.model, { kind: 'embedding', inputs: ['a'] })).outcome).toMatchObject({ code: 'UNSUPPORTED' });
});

it('all stages have work at the same time: on the pieces of a prompt, and on concurrent streams', async () => {
  const ring = await startRing(await modelFile(), [2, 4], { contextSize: 2_048, sequences: 3 });
  const { model } = ring.head;

  /** Delivers frames in lockstep. In the last steps, each stage gets another batch and answers it while all other frames are withheld. */
  async function expectOverlap(requests: readonly GenerationRequest[], batchesInFlight: number): Promise<void> {
    const queues: (() => void)[][] = ring.stages.map(() => []);
    ring.relay = (frame, to, deliver) => void queues[to]?.push(() => deliver(frame));
    const results = Promise.all(requests.map((request) => resultOf(model, request)));
    for (const working of [0, 1, 2, 3, 3]) {
      for (const deliver of queues.slice(0, working).map((queue) => queue.shift())) deliver?.();
      const passed = Math.min(2, working);
      const expected = [batchesInFlight - passed, Number(passed > 0), Number(passed > 1)].join();
      await waitUntil(`${expected} batches wait for the stages`, () => queues.map(({ length }) => length).join() === expected, 30_000);
    }
    ring.relay = (frame, _to, deliver) => deliver(frame);
    for (const deliver of queues.toReversed().flat()) deliver();
    for (const [index, { ids }] of (await results).entries()) {
      const request = requests[index] as GenerationRequest;
      expect(ids).toHaveLength(request.sampling.maxTokens);
      expect(ids).toEqual((await resultOf(model, { ...request, deterministic: true })).ids);
    }
  }

  const streams = [300, 301, 302].map((token) => ({ prompt: [token], sampling: sampling({ maxTokens: 8 }) }));
  await expectOverlap(streams, streams.length);
  const sixPieces = Array.from({ length: 1_300 }, (_, n) => 260 + (n % 100));
  await expectOverlap([{ prompt: sixPieces, sampling: sampling({ maxTokens: 2 }) }], ring.stages.length + 1);
});

it('a completion survives a bad frame, a lost frame and a frozen stage', async () => {
  const ring = await startRing(await modelFile(), [2, 4], { routeTimeoutMs: 5_000, limits: { frozenMs: 3_000 } });
  const { head, stages, failures } = ring;
  const request = { ...ask(), deterministic: true };
  const expected = await resultOf(head.model, request);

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
    (frame) => (process.kill(-pidOf(second), 'SIGSTOP'), frame),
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
