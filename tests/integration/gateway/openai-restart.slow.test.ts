import path from 'node:path';

import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';

import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { startGrid, type Grid } from '#tests/support/grid.ts';
import { childrenOf, commandLineOf } from '#tests/support/process-list.ts';
import { mustRun, stagesOf } from '#tests/support/split-grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { type Part, read } from './numbered-events.ts';
import { newKey } from './visitors.ts';

const MODEL = 'tiny';
const CONTEXT = 8_192;
const REQUEST = {
  model: MODEL,
  messages: [{ role: 'user', content: 'Tell me about a lighthouse.' }],
  max_tokens: 3_000,
  seed: 11,
  temperature: 0.9,
  stream: true,
  stream_options: { include_usage: true },
};

interface Chunk {
  readonly choices: readonly {
    readonly index: number;
    readonly logprobs: { readonly content: readonly unknown[] } | null;
    readonly finish_reason: string | null;
  }[];
}

function textOf(events: Part['events']): string {
  return events
    .filter(({ data }) => data !== '[DONE]')
    .map(({ data }) => (JSON.parse(data) as { choices: { delta: { content?: string } }[] }).choices[0]?.delta.content ?? '')
    .join('');
}

describe('a stream whose coordinator is killed', () => {
  let grid: Grid;
  let key: string;

  beforeAll(async () => {
    grid = await startGrid({ logLevel: 'info' });
    const file = path.join(grid.folder, `${MODEL}.gguf`);
    writeTinyLlama(file, { contextLength: CONTEXT });
    for (const name of ['a', 'b'])
      await grid.startAgent(name, { slots: 0, dedicated: true, threads: 1, models: [file], contextSize: CONTEXT, sequences: 2 });
    ({ key } = await newKey(grid, 'writers'));
  });
  // After a restart one agent may still be looking for the coordinator when the other has finished the completion.
  beforeEach(() => untilPresent(grid, grid.agents.map(({ device }) => device))); // prettier-ignore
  afterAll(() => endWithoutLeak(grid));

  async function ask(body: object, path = '/v1/chat/completions'): Promise<Response> {
    const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json', 'x-corpgrid-keep': '60' };
    return fetch(`${grid.url}${path}`, { method: 'POST', headers, body: JSON.stringify(body) });
  }

  async function resume(stream: string, last: string): Promise<Response> {
    const headers = { authorization: `Bearer ${key}`, 'last-event-id': `${stream}:${last}` };
    return fetch(`${grid.url}/v1/streams/${stream}`, { headers });
  }

  /** Kills the coordinator once the client has seen something, then asks for the rest. */
  async function cutAndResumed(request: object, meanwhile: (device: string) => Promise<unknown>, path?: string): Promise<Part['events']> {
    const response = await ask(request, path);
    const stream = response.headers.get('x-corpgrid-stream') ?? '';
    const events: { place: string; data: string }[] = [];
    let isOver = false;
    const first = read(response, events).finally(() => (isOver = true));
    const hears = async (more: number): Promise<void> => {
      const enough = events.length + more;
      await waitUntil('more of the completion has arrived', () => events.length >= enough || isOver);
    };
    await hears(4);
    await meanwhile(response.headers.get('x-corpgrid-device') ?? '');
    await hears(3);
    await grid.coordinator.kill();
    const cut = await first;
    await grid.restartCoordinator();
    // Everything was sent before the kill, as when this process stalls for a second. Nothing was cut, so the request is repeated.
    if (cut.whole) return cutAndResumed(request, meanwhile, path);
    const again = await resume(stream, cut.events.at(-1)?.place ?? '0');
    expect(again.status).toBe(200);
    const rest = await read(again);
    expect(rest.whole).toBe(true);
    expect(rest.events.length).toBeGreaterThan(2);
    return [...cut.events, ...rest.events];
  }

  function expectWhole(events: Part['events'], undisturbed: Part, tokens = REQUEST.max_tokens): void {
    expect(events.map(({ place }) => Number(place))).toEqual(events.map((_, index) => index + 1));
    expect(textOf(events)).toBe(textOf(undisturbed.events));
    expect(events.at(-1)?.data).toBe('[DONE]');
    expect(JSON.parse(events.at(-2)?.data ?? '')).toMatchObject({ usage: { completion_tokens: tokens } });
  }

  it('resumes after the last event that its client saw, and equals an undisturbed run', async () => {
    const undisturbed = await read(await ask(REQUEST));
    expectWhole(await cutAndResumed(REQUEST, async () => undefined), undisturbed);
  });

  it('also resumes for text completions with log probabilities, and for responses', async () => {
    const { messages: _messages, ...common } = REQUEST;
    const completion = { ...common, prompt: 'Tell me about a lighthouse.', echo: false, logprobs: 1 };
    const events = await cutAndResumed(completion, async () => undefined, '/v1/completions');
    expect(events.map(({ place }) => Number(place))).toEqual(events.map((_, index) => index + 1));
    const chunks = events.slice(0, -2).map(({ data }) => JSON.parse(data) as { choices: { logprobs: { tokens: string[] } }[] });
    expect(chunks.flatMap(({ choices }) => choices[0]?.logprobs.tokens ?? [])).toHaveLength(REQUEST.max_tokens);

    const wanted = { model: MODEL, input: 'Tell me about a lighthouse.', max_output_tokens: 3_000, stream: true };
    const responses = await cutAndResumed(wanted, async () => undefined, '/v1/responses');
    const parsed = responses.map(
      ({ data }) => JSON.parse(data) as { type: string; sequence_number: number; delta?: string; text?: string },
    );
    expect(parsed.map((event) => event.sequence_number)).toEqual(parsed.map((_, index) => index));
    const output = parsed.flatMap(({ type, delta = '' }) => (type === 'response.output_text.delta' ? [delta] : [])).join('');
    expect(parsed.find(({ type }) => type === 'response.output_text.done')?.text).toBe(output);
    expect(parsed.at(-1)?.type).toMatch(/^response\.(incomplete|completed)$/);
  });

  it('also resumes with several choices, each token once', async () => {
    const events = await cutAndResumed({ ...REQUEST, n: 2, logprobs: true }, async () => undefined);
    const chunks = events.slice(0, -2).map(({ data }) => JSON.parse(data) as Chunk);
    for (const index of [0, 1]) {
      const own = chunks.flatMap(({ choices }) => choices.filter((choice) => choice.index === index));
      expect(own.flatMap(({ logprobs }) => logprobs?.content ?? [])).toHaveLength(REQUEST.max_tokens);
      expect(own.map(({ finish_reason: reason }) => reason).filter((reason) => reason !== null)).toEqual(['length']);
    }
    expect(JSON.parse(events.at(-2)?.data ?? '')).toMatchObject({ usage: { completion_tokens: 2 * REQUEST.max_tokens } });
    expect(events.at(-1)?.data).toBe('[DONE]');
  });

  it('also resumes on the device that it had moved to', async () => {
    // Batched tokens would be computed in a different batch after the move.
    const request = { ...REQUEST, deterministic: true };
    const undisturbed = await read(await ask(request));
    const drained: string[] = [];
    // The drained device computes nothing, so the completion may finish before that device has found the new coordinator.
    const undrain = async (device: string): Promise<void> =>
      waitUntil(`${device} is available again`, async () => {
        const { state, load } = await grid.client.deviceAction(device, 'undrain');
        return state === 'present' && load !== null;
      });
    const events = await cutAndResumed(request, async (device) => {
      for (const before of drained.splice(0)) await undrain(before);
      drained.push(device);
      await grid.client.deviceAction(device, 'drain');
      await waitUntil('it has moved', async () => grid.coordinator.output().includes('generation moves'));
    });
    for (const device of drained) await undrain(device);
    expectWhole(events, undisturbed);
  });

  it('also resumes on a split model, whose stages stay loaded', async () => {
    const file = path.join(grid.folder, 'split.gguf');
    writeTinyLlama(file, { contextLength: CONTEXT, layers: 4 });
    await mustRun(grid, 'models', 'pull', '--no-trial', file, '--context', String(CONTEXT));
    await mustRun(grid, 'models', 'load', 'split', '--split', '2');
    // The agents may also load the other model at any time.
    const stageProcesses = (): number[][] =>
      grid.agents.map(({ pid }) => childrenOf(pid).filter((child) => commandLineOf(child).includes('stage.main')));
    const [stages, processes] = [await stagesOf(grid, 'split'), stageProcesses()];
    expect(processes.map(({ length }) => length)).toEqual([1, 1]);
    // The stages read the context again after the restart, and must do so in the same batches.
    const request = { ...REQUEST, model: 'split', max_tokens: 600, deterministic: true };
    const undisturbed = await read(await ask(request));
    expectWhole(await cutAndResumed(request, async () => undefined), undisturbed, request.max_tokens);
    expect(await stagesOf(grid, 'split')).toEqual(stages);
    expect(stageProcesses()).toEqual(processes);
  });
});
