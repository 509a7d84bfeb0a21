import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

import { z } from 'zod';

import { hostEnvironment } from '../host-environment.ts';
import type { HttpClient } from '../http-engine/http-client.ts';
import { engineEnvironment, engineFlags } from '../llama-cpp/installed-engine.ts';
import { detokenize, tokenize } from './llama-tokens.ts';

/** A llama-server that is older than a model may load it, and still divide its text wrongly or miss its end tokens. */

const PROGRAM = fileURLToPath(new URL('../llama-cpp/vocabulary.main.ts', import.meta.url));
const SAMPLE_TIMEOUT_MS = 120_000;

export const VOCABULARY_MISMATCH = 'it differs from the built-in engine';

/** A text with its tokens, and all tokens that end a completion. */
const VocabularySample = z.object({ text: z.string(), tokens: z.array(z.int()), ends: z.array(z.int()) });
export type VocabularySample = z.infer<typeof VocabularySample>;

const Biases = z.object({ generation_settings: z.object({ logit_bias: z.array(z.object({ token: z.int() })) }) });

const Stopped = z.object({ stop_type: z.string() });

/** Returns a sample of the model's vocabulary as the built-in engine reads it. That engine must be installed. */
export async function sampleVocabulary(modelPath: string, signal: AbortSignal): Promise<VocabularySample> {
  const options = { signal, timeout: SAMPLE_TIMEOUT_MS, env: engineEnvironment(hostEnvironment(process.env)), windowsHide: true };
  const { stdout } = await promisify(execFile)(process.execPath, [...engineFlags(), PROGRAM, modelPath], options).catch((cause: unknown) =>
    Promise.reject(new Error('the built-in engine did not read the model’s vocabulary', { cause })),
  );
  return VocabularySample.parse(JSON.parse(stdout.slice(stdout.lastIndexOf('\n'))));
}

/** @throws Error that starts with `VOCABULARY_MISMATCH`, unless the server tokenizes and stops as in the sample */
export async function checkVocabulary(http: HttpClient, expected: VocabularySample, signal: AbortSignal): Promise<void> {
  const quote = async (tokens: number[]): Promise<string> => JSON.stringify(await detokenize(http, tokens, signal));
  const tokens = await tokenize(http, expected.text, { special: true, begin: false }, signal);
  const at = [...tokens, undefined].findIndex((token, index) => token !== expected.tokens[index]);
  if (at >= 0) throw new Error(`${VOCABULARY_MISMATCH} in the tokens of ${await quote(expected.tokens.slice(at, at + 3))}`);
  // For `ignore_eos` the server bans each of its end tokens, and lists the bans in its response.
  const body = { prompt: tokens.slice(0, 1), n_predict: 1, ignore_eos: true, grammar: 'root ::= "a"', cache_prompt: false };
  const { generation_settings: settings } = await http.post('/completion', body, Biases, signal);
  const listed = settings.logit_bias.map(({ token }) => token);
  const ends = listed.length > 0 ? listed : await forcedEnds(http, expected, signal);
  const disputed = [...ends, ...expected.ends].find((token) => ends.includes(token) !== expected.ends.includes(token));
  if (disputed !== undefined) throw new Error(`${VOCABULARY_MISMATCH} in whether ${await quote([disputed])} ends a reply`);
}

/** Build 8646 lists no bans, so it is made to write each expected end token, and `</s>`, which is an HTML tag in some vocabularies. */
async function forcedEnds(http: HttpClient, expected: VocabularySample, signal: AbortSignal): Promise<number[]> {
  const tag = await tokenize(http, '</s>', { special: true, begin: false }, signal);
  const ends: number[] = [];
  for (const token of new Set([...expected.ends, ...(tag.length === 1 ? tag : [])])) {
    const body = { prompt: expected.tokens.slice(0, 1), n_predict: 2, temperature: 0, logit_bias: [[token, 1e6]], cache_prompt: false };
    if ((await http.post('/completion', body, Stopped, signal)).stop_type === 'eos') ends.push(token);
  }
  return ends;
}
