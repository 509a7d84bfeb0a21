import path from 'node:path';

import { getLlama, type LlamaContextSequence, LlamaLogLevel, type Token } from 'node-llama-cpp';
import { expect, it, onTestFinished, vi } from 'vitest';

import { libraryOptions, librarySequence } from '#agent/inference/llama-cpp/library-sequence.ts';
import { createTokenSource, samplerSettings } from '#agent/inference/llama-cpp/token-source.ts';
import { PenaltyHistory } from '#agent/inference/penalty-history.ts';
import { positionSeed } from '#contract/inference/generation.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { sampling } from './model-on-trial.ts';

const TOKENS = 40;
const PROMPT = [300, 301, 302] as Token[];

it('one engine run with reseeding samples the same tokens as the fallback of one run per token', async () => {
  const modelPath = path.join(await temporaryFolder('reseeding'), 'tiny.gguf');
  writeTinyLlama(modelPath);
  const llama = await getLlama({ gpu: false, build: 'never', skipDownload: true, progressLogs: false, logLevel: LlamaLogLevel.error });
  onTestFinished(() => llama.dispose());
  const model = await llama.loadModel({ modelPath });
  const sequence = (await model.createContext({ contextSize: 256, threads: 1 })).getSequence();
  const options = {
    sampling: sampling({ temperature: 1.5, seed: 7, seedPerPosition: true }),
    grammar: undefined,
    history: new PenaltyHistory(sampling(), PROMPT),
  };
  const runs = vi.spyOn(sequence, 'evaluate');

  const answerBy = async (next: (previous: Token[], position: number) => Promise<Token | void>): Promise<Token[]> => {
    await sequence.clearHistory();
    runs.mockClear();
    const tokens: Token[] = [];
    while (tokens.length < TOKENS) tokens.push((await next(tokens.length === 0 ? PROMPT : tokens.slice(-1), tokens.length)) as Token);
    return tokens;
  };
  const answerOn = async (given: LlamaContextSequence): Promise<Token[]> => {
    const source = createTokenSource({ ...options, sequence: librarySequence(given) });
    const tokens = await answerBy(async (previous, position) => (await source.next(previous, position))?.token);
    await source.end();
    return tokens;
  };

  const reseeded = await answerOn(sequence);
  expect(runs).toHaveBeenCalledTimes(1);
  expect(new Set(reseeded).size).toBeGreaterThan(5);

  // By the engine's API alone, on the same sequence: nothing of the reseeding is left on it.
  const expected = await answerBy(async (previous, position) => {
    const run = sequence.evaluate(previous, {
      ...libraryOptions(model, samplerSettings(options.sampling, options.history)),
      yieldEogToken: true,
      seed: positionSeed(7, position),
    });
    const { value } = await run.next();
    await run.return();
    return value;
  });
  expect(reseeded).toEqual(expected);

  const otherEngine = { evaluate: sequence.evaluate.bind(sequence) } as LlamaContextSequence;
  expect(await answerOn(otherEngine)).toEqual(expected);
  expect(runs).toHaveBeenCalledTimes(TOKENS);
});
