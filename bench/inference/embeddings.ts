import { mkdtemp, rm, symlink } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';

import { type BenchmarkOptions, type Findings, median, rounded } from '#bench/benchmark.ts';
import { randomFrom } from '#tests/support/gguf/random-weights.ts';
import { hubModel } from '#tests/support/hub-models.ts';

import { MODEL } from './completions-client.ts';
import { llamaServer, ourGrid, SEQUENCES, type Served } from './contenders.ts';

export const EMBEDDER = 'sentence-transformers/all-MiniLM-L6-v2';
const SHAPE = { contextSize: 256, sequences: SEQUENCES };
/** Each batch has this many texts, of half to one and a half times this many words. */
const BATCHES = { Passages: { texts: 32, words: 100 }, Sentences: { texts: 256, words: 12 } };
const WORDS = 'the keeper of a lighthouse counted ships every evening and wrote their names, cargo or destination into his logbook.'.split(
  ' ',
);
const ROUNDS = 7;
const AT_LEAST = 0.95;

/**
 * Tokens per second for a batch of texts, with a trained Q8_0 model: through a real grid, and on llama-server. They take turns to go first.
 *
 * @param program llama-server; undefined: only the grid is measured
 */
export async function embeddings(program: string | undefined, { note }: BenchmarkOptions): Promise<Omit<Findings, 'absent'>> {
  await using stack = new AsyncDisposableStack();
  const folder = stack.adopt(await mkdtemp(path.join(os.tmpdir(), 'corpgrid-embeddings-')), (made) => rm(made, { recursive: true }));
  const model = path.join(folder, `${MODEL}.gguf`);
  await symlink(await hubModel(EMBEDDER, 'Q8_0'), model);
  const started = (served: Served): Served => stack.adopt(served, () => served.end());
  const contenders: [string, Served][] = [['grid', started(await ourGrid(model, SHAPE))]];
  if (program !== undefined)
    contenders.push(['server', started(await llamaServer(model, program, { ...SHAPE, cachesPrompts: false }, ['--embeddings']))]);

  const textsOf = randomTexts();
  const findings = {
    figures: {} as Record<string, number>,
    ratios: {} as Record<string, number>,
    targets: {} as Record<string, { atLeast: number }>,
  };
  for (const [batch, { texts, words }] of Object.entries(BATCHES)) {
    const rounds: Record<string, number>[] = [];
    // Round 0 is the warm-up.
    for (let round = 0; round <= ROUNDS; round++) {
      const input = textsOf(texts, words);
      const speeds: Record<string, number> = {};
      for (const [name, served] of round % 2 === 0 ? contenders : contenders.toReversed())
        speeds[name] = rounded(await speedOf(served, input));
      if (round > 0) rounds.push(speeds);
      note(`embeddings of ${batch.toLowerCase()}, round ${round}: ${JSON.stringify(speeds)}`);
    }
    for (const [name] of contenders)
      findings.figures[`${name}${batch}PerSecond`] = median(rounds.map((speeds) => speeds[name] ?? Number.NaN));
    findings.targets[`gridToServer${batch}`] = { atLeast: AT_LEAST };
    if (program !== undefined)
      findings.ratios[`gridToServer${batch}`] = rounded(median(rounds.map(({ grid = 0, server = 0 }) => grid / server)));
  }
  return findings;
}

/** Returns a seeded source of texts. @param spread the range of their lengths, as a share of the mean */
export function randomTexts(spread = 1): (count: number, words: number) => string[] {
  const random = randomFrom(3);
  const text = (words: number): string =>
    Array.from({ length: Math.round(words * (1 + spread * (random() - 0.5))) }, () => WORDS[Math.floor(random() * WORDS.length)]).join(' ');
  return (count, words) => Array.from({ length: count }, () => text(words));
}

/** Tokens per second, from the request to the parsed response. */
async function speedOf({ url, key }: Served, input: readonly string[]): Promise<number> {
  const from = performance.now();
  const headers = { 'content-type': 'application/json', authorization: `Bearer ${key}` };
  const response = await fetch(`${url}/v1/embeddings`, { method: 'POST', headers, body: JSON.stringify({ model: MODEL, input }) });
  if (!response.ok) throw new Error(`${url} refused the embeddings with ${response.status}: ${await response.text()}`);
  const { data, usage } = (await response.json()) as { data: unknown[]; usage: { prompt_tokens: number } };
  if (data.length !== input.length) throw new Error(`${url} returned ${data.length} vectors for ${input.length} texts`);
  return usage.prompt_tokens / ((performance.now() - from) / 1_000);
}
