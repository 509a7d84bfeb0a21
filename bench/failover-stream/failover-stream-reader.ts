import { randomUUID } from 'node:crypto';

import { createInferenceHost, type InferenceHost } from '#agent/inference/inference-host.ts';
import { realHost } from '#runtime/host.ts';
import { randomFrom } from '#tests/support/gguf/random-weights.ts';
import { FIRST_PIECE_TOKEN, tinyVocabulary } from '#tests/support/gguf/tiny-vocabulary.ts';

import { median } from '../benchmark.ts';

/** Each length is measured this many times, because other load on the machine adds noise. */
const READINGS = 3;

/** Reads completions as a device does when it resumes them. */
export interface Reader {
  /** The milliseconds from a request to resume after this many tokens until the next token. */
  read(tokens: number, deterministic: boolean): Promise<number>;
  end(): Promise<void>;
}

/**
 * Starts a separate engine that has none of the completions cached. Its reading time is the unavoidable part of a move. A deterministic
 * completion is read token by token, as it was generated.
 */
export async function startReader(modelPath: string, question: string, contextSize: number): Promise<Reader> {
  const log = { info() {}, warn() {} };
  const engine = createInferenceHost({
    host: realHost(),
    modelPath,
    name: 'reader',
    contextSize,
    sequences: 1,
    log,
    onState() {},
  });
  await engine.load();
  const random = randomFrom(7);
  const pieces = tinyVocabulary().tokens.length - FIRST_PIECE_TOKEN;
  const read = async (tokens: number, deterministic: boolean): Promise<number> => {
    const times: number[] = [];
    for (let n = 0; n < READINGS; n++) {
      const answer = Array.from({ length: tokens }, () => FIRST_PIECE_TOKEN + Math.floor(random() * pieces));
      const started = performance.now();
      await next(engine, question, answer, deterministic);
      times.push(performance.now() - started);
    }
    return median(times);
  };
  return { read, end: () => engine.unload() };
}

/** Resolves when the token after the given completion has been generated. */
function next(engine: InferenceHost, question: string, tokens: readonly number[], deterministic: boolean): Promise<void> {
  return new Promise((resolve, reject) => {
    const sampling = { maxTokens: tokens.length + 1, temperature: 0, topP: 1, seed: 1, stop: [] };
    const resume = { tokens: [...tokens], textLength: 0 };
    const messages = [{ role: 'user' as const, content: question }];
    engine.generate(
      { generation: randomUUID(), request: { messages, sampling, resume, deterministic } },
      {
        tokens() {},
        ended: (end) => (end.outcome === 'failed' ? reject(new Error(end.reason)) : resolve()),
      },
    );
  });
}
