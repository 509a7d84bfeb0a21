import { expect, it } from 'vitest';

import type { GenerationRequest } from '#contract/inference/generation.ts';

import { openScene } from './scene.ts';

const REQUEST: GenerationRequest = { prompt: 'x', sampling: { maxTokens: 20_000, temperature: 0, topP: 1, seed: 1, stop: [] } };
/** Together they have more messages than the session's backlog holds. */
const GENERATIONS = ['a', 'b', 'c', 'd', 'e'];
const TOKENS = 15_000;

it('a replay of long completion logs over a congested link loses no message', async () => {
  const { logs, window, events, reported } = await openScene();
  for (const generation of GENERATIONS) logs.open({ generation, model: 'm', request: REQUEST, note: 'note', cancel() {} });
  logs.detach();
  for (const generation of GENERATIONS) {
    for (let from = 0; from < TOKENS; from++) logs.tokens({ type: 'tokens', generation, from, tokens: [from], text: 'x' }, () => {});
  }
  window.isFull = true;
  for (const generation of GENERATIONS) logs.reattach(generation);
  window.isFull = false;
  events.onRoom();
  expect(reported.filter(({ type }) => type === 'tokens').length).toBe(GENERATIONS.length * TOKENS);
});
