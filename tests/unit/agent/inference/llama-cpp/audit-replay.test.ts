import type { Token } from 'node-llama-cpp';
import { expect, it } from 'vitest';

import { type AuditTask, createReplay, type ReplayOptions } from '#agent/inference/llama-cpp/audit/audit-replay.ts';
import { engineDraw } from '#agent/inference/llama-cpp/audit/engine-draw.ts';
import { positionSeed } from '#contract/inference/sampling.ts';

const VOCABULARY = 2000;
const SAMPLING = { maxTokens: 1, temperature: 1, topP: 1, seed: 1, stop: [] };
const FLAT = new Map(Array.from({ length: VOCABULARY }, (_, token) => [token, 1 / VOCABULARY]));

/** The gap of a first token under a grammar that rejects one token, if the auditor's own draw is allowed. */
function gapOf(token: number, drawn: number, rejected: number): number {
  const options = {
    loaded: {
      model: { isEogToken: () => false, tokenize: () => [] },
      exactText: { detokenizer: () => () => 'a' },
      template: { stopTokens: new Set(), stopTexts: [], native: null },
      bytesOf: () => Uint8Array.of(97),
    },
    grammarOf: () => ({ allows: (other: number) => other !== rejected, accept() {} }),
  } as unknown as ReplayOptions;
  const task: AuditTask = { kind: 'audit', textFrom: 0, request: { prompt: 'a', sampling: SAMPLING }, tokens: [token], outcome: 'length' };
  return createReplay(task, options, { tokens: [1 as Token], place: 'free' }).gap(drawn, FLAT);
}

it('does not flag a second draw because the rejected first one was an unlikely token beside the auditor’s own', () => {
  const drawOf = (skip: number): number => Math.floor(engineDraw(positionSeed(SAMPLING.seed, 0), skip) * VOCABULARY);
  const [first, second] = [drawOf(0), drawOf(1)];
  expect(gapOf(second, first, first + 1)).toBeLessThan(0.005);
  // Without a rejected token near the first draw, the author had no reason to draw again.
  expect(gapOf(second, first, (first + VOCABULARY / 2) % VOCABULARY)).toBeGreaterThan(0.1);
});
