import { expect, it } from 'vitest';

import { serveEngine } from '#agent/inference/http-engine/served-engine.ts';
import type { GenerationHandle } from '#agent/inference/engine-client.ts';
import { createInferenceHost } from '#agent/inference/inference-host.ts';
import { type VirtualHost, virtualHost } from '#runtime/simulation/virtual-host.ts';
import { logRecord } from '#tests/support/log-record.ts';

const SILENCE_MS = 60_000;

/** A model on a server that sends its first token and then nothing. */
async function hangingModel(host: VirtualHost, credit: number, checkHealth?: () => Promise<void>) {
  const states: string[] = [];
  const ends: string[] = [];
  const model = createInferenceHost({
    host,
    name: 'm',
    modelPath: null,
    contextSize: 64,
    sequences: 2,
    limits: { credit, silenceMs: SILENCE_MS },
    log: logRecord(),
    onState: (state) => void states.push(state),
    engine: (events) =>
      serveEngine(host, events, (onExit) => ({
        pid: undefined,
        open: async () => ({ memoryBytes: 1, contextSize: 64 }),
        async complete({ take, signal }) {
          await Promise.resolve(); // the server's first word
          await take();
          await new Promise((resolve) => signal.addEventListener('abort', resolve));
          return { outcome: 'cancelled', promptTokens: 1, completionTokens: 0 };
        },
        compute: async () => 0,
        ...(checkHealth && { checkHealth }),
        close: () => onExit('it was told to'),
      })),
  });
  await model.load();
  const request = { prompt: 'x', sampling: { maxTokens: 1, temperature: 0, topP: 1, seed: 1, stop: [] } };
  const ask = (last: number): GenerationHandle =>
    model.generate(
      { generation: `00000000-0000-4000-8000-00000000000${last}`, request },
      { tokens() {}, alive() {}, ended: (end) => void ends.push(end.outcome) },
    );
  return { states, ends, ask };
}

it('a healthy server is not considered dead while two completions wait for the link', async () => {
  const host = virtualHost(1);
  const { states, ends, ask } = await hangingModel(host, 0);
  const [first] = [ask(1), ask(2)];
  await host.advance(3 * SILENCE_MS);
  expect([states.at(-1), ends]).toEqual(['ready', []]);

  // The watchdog applies again as soon as one of them stops waiting.
  first.credit(1);
  await host.advance(3 * SILENCE_MS);
  expect([states.at(-1), ends]).toEqual(['failed', ['failed', 'failed']]);
  expect(host.pendingTimers).toBe(0);
});

it('a hung server is detected even if requests arrive or are cancelled every minute', async () => {
  const host = virtualHost(1);
  const { states, ask } = await hangingModel(host, 1);
  let before = ask(0);
  for (let n = 1; n < 5; n++) {
    await host.advance(SILENCE_MS / 2);
    const next = ask(n);
    before.cancel();
    before = next;
  }
  expect(states.at(-1)).toBe('failed');
  expect(host.pendingTimers).toBe(0);
});

it('the agent sends no keep-alives on behalf of a frozen server', async () => {
  const host = virtualHost(1);
  let stands = false;
  const { states, ask } = await hangingModel(host, 1, () => (stands ? new Promise(() => {}) : Promise.resolve()));
  ask(1);
  await host.advance(40_000);
  expect(states.at(-1)).toBe('ready');
  stands = true;
  await host.advance(15_000);
  expect(states.at(-1)).toBe('failed');
  expect(host.pendingTimers).toBe(0);
});
