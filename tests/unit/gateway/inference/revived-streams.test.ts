import { expect, it } from 'vitest';

import type { DeviceRef } from '#actors/device/device.protocol.ts';
import { sealNote } from '#actors/generation/generation-note.ts';
import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import type { FoundGeneration } from '#actors/generation/revive.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { GatewayArgs } from '#gateway/context.ts';
import { KeptStreams } from '#gateway/inference/kept-streams.ts';
import { resumeOpenAiStream } from '#gateway/dialects/openai/stream-events.ts';
import { reviver } from '#gateway/inference/revived-streams.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { logRecord } from '#tests/support/log-record.ts';

type Revived = Parameters<GatewayArgs['revive']>[0];

const REQUEST: GenerationRequest = { prompt: 'x', sampling: { maxTokens: 6, temperature: 0, topP: 1, seed: 1, stop: [] } };
const ID = 'chatcmpl-1';
const uuid = (n: number): string => `00000000-0000-4000-8000-${String(n).padStart(12, '0')}`;

/** @param living coordinators that respond */
function scene(living: readonly string[] = []) {
  const host = virtualHost(1);
  const streams = new KeptStreams(host);
  const key = generateKeyPair();
  const revived: (Revived & { cancelled: boolean })[] = [];
  const revive = (args: Revived): GenerationRef => {
    const one = { ...args, cancelled: false };
    revived.push(one);
    return { cancel: () => void (one.cancelled = true) } as unknown as GenerationRef; // this test calls nothing else
  };
  const incarnations = (coordinator: string): boolean => living.includes(coordinator);
  const take = reviver(
    { revive, lives: incarnations, host, models: {}, services: { key, log: logRecord() } } as unknown as GatewayArgs,
    streams,
    resumeOpenAiStream,
  );
  /** An agent connects with one of two choices, which that coordinator started. */
  const comes = (index: number, coordinator?: string, allows: FoundGeneration['allows'] = () => true): boolean => {
    const choice = { index, of: 2, n: 2 };
    const shown = JSON.stringify({
      kind: 'chat',
      id: ID,
      created: 1,
      keepMs: 60_000,
      withUsage: true,
      calls: false,
      logprobs: false,
      thoughts: false,
      tier: 'default',
      choice,
    });
    const generation = uuid(index);
    const whose = { generation, attempt: generation, model: 'm', file: 'a'.repeat(64), tenant: 't', apiKey: 'k', moves: 0, pieces: [] };
    const note = sealNote(key, { ...whose, pools: ['a'], coordinator, shown }, REQUEST) ?? '';
    return (
      take({
        message: { type: 'reattached', generation, model: 'm', request: REQUEST, note },
        device: 'd',
        ref: {} as DeviceRef,
        allows,
      }) !== null
    );
  };
  const received: string[] = [];
  const listen = (): void => {
    const event = (text: string): void => void received.push(...Array.from(text.matchAll(/^data: (.*)$/gm), ([, data = '']) => data));
    streams.find(ID, 'k')?.listen([], { event, ended: () => void received.push('over') });
  };
  return { host, streams, revived, comes, received, listen };
}

it('a response whose choices come from several agents ends once, with their total usage', async () => {
  const { host, streams, revived, comes, received, listen } = scene();
  expect([comes(0), comes(0), comes(1), comes(1)]).toEqual([true, false, true, false]);
  listen();
  for (const [index, { sink }] of revived.entries()) {
    sink.text('so', 1, []);
    sink.ended({ finish: 'stop', device: 'd', promptTokens: 5, completionTokens: 2 + index, cachedTokens: 0 });
  }
  await host.settle();
  expect(received.slice(-2)).toEqual(['[DONE]', 'over']);
  expect(JSON.parse(received.at(-3) ?? '')).toMatchObject({ usage: { prompt_tokens: 5, completion_tokens: 5 } });
  expect(revived.map(({ sharesPrompt }) => sharesPrompt)).toEqual([false, true]);
  streams.close();
  expect(host.pendingTimers).toBe(0);
});

it('a response that lost a choice with its machine ends with an error, and its other choices are cancelled', async () => {
  const { host, revived, comes, received, listen } = scene();
  comes(1);
  listen();
  await host.advance(11_000);
  expect(revived[0]?.cancelled).toBe(true);
  revived[0]?.sink.ended({ finish: 'cancelled', device: 'd', promptTokens: 5, completionTokens: 2, cachedTokens: 0 });
  await host.settle();
  expect(received.at(-1)).toBe('over');
  expect(received.at(-2)).toContain('generating a choice was lost');
  expect(comes(0)).toBe(false);
});

it('a response whose coordinator is alive continues there only', async () => {
  const { host, streams, revived, comes } = scene(['first']);
  expect([comes(0, 'first'), comes(1, 'first')]).toEqual([true, true]);
  await host.advance(5_000);
  expect(revived.map(({ cancelled }) => cancelled)).toEqual([true, true]);
  expect(streams.find(ID, 'k')).toBeNull();
});

it.each([
  ['whose coordinator is lost', 'second', false],
  ['whose coordinator did not report its name', undefined, false],
  ['that a client is reading here', 'first', true],
])('a reply %s resumes here', async (_which, coordinator, isRead) => {
  const { host, revived, comes, listen } = scene(['first']);
  expect([comes(0, coordinator), comes(1, coordinator)]).toEqual([true, true]);
  if (isRead) listen();
  await host.advance(5_000);
  expect(revived.map(({ cancelled }) => cancelled)).toEqual([false, false]);
});

it('resumes a stream only on a device that may still have it, and keeps the pools of its job', () => {
  const { revived, comes } = scene();
  expect(comes(0, undefined, ({ tenant }) => tenant !== 't')).toBe(false);
  expect(comes(0, undefined, ({ pools }) => pools?.includes('a') === true)).toBe(true);
  expect(revived.map(({ pools }) => pools)).toEqual([['a']]);
});
