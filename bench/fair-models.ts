import { setTimeout as sleep } from 'node:timers/promises';

import { startGrid } from '#tests/support/grid.ts';
import { randomFrom } from '#tests/support/gguf/random-weights.ts';

import { type Benchmark, median, rounded } from './benchmark.ts';
import { withGreedyKey, Client, GREEDY_STREAMS, type Target } from './bridge/bridge-load.ts';
import { untilLoaded } from './failover-stream/failover-stream-fleet.ts';
import { MODEL } from './inference/completions-client.ts';
import { CONTEXT } from './inference/contenders.ts';
import { trainedModel } from './inference/trained-model.ts';

const GREEDY = { stream: true, tokens: 200, model: MODEL, prompt: 'Write a long story about a lighthouse.' };
/** The modest key sends occasional short prompts with short completions. */
const WORDS = ['who', 'when', 'what', 'tell', 'look', 'name', 'fox', 'grid', 'river', 'sky', 'day', 'tree'];
/** It replaces the template's long default, which would be cached only while the key is alone. */
const SYSTEM = 'Answer.';
const TOKENS = 8;
const PAUSE_MS = 200;

/**
 * The time to first token of a key with little traffic, alternately alone and beside a key with 100 open streams. It uses one agent with
 * default settings and a trained model. `bench -- bridge` measures the same with a scripted engine.
 */
export const fairModels: Benchmark = {
  about: 'time to first token of one key beside another with 100 streams, from a real engine',
  async run({ quick, note }) {
    const rounds = quick ? 1 : 6;
    const answers = quick ? 6 : 40;
    const random = randomFrom(3);
    const word = (): string => WORDS[Math.floor(random() * WORDS.length)] ?? '';
    const questions = (): string[] => Array.from({ length: answers }, () => `${word()} ${word()} ${word()}`);
    const grid = await startGrid();
    try {
      const { path: file } = await trainedModel(grid.folder);
      const { device } = await grid.startAgent('worker', { slots: 0, models: [file], contextSize: CONTEXT });
      await untilLoaded(grid, device, MODEL);
      const keyOf = async (name: string): Promise<Target> => {
        const { key } = (await grid.client.post('/api/keys', { name, tenant: name })) as { key: string };
        return { port: Number(new URL(grid.url).port), key };
      };
      const greedy = await keyOf('greedy');
      const modest = await keyOf('modest');
      // A warm-up, which compiles the code and fills the caches.
      await firstWords(modest, questions());
      const alone: number[][] = [];
      const beside: number[][] = [];
      for (let n = 1; n <= rounds; n++) {
        alone.push(await firstWords(modest, questions()));
        beside.push(await withGreedyKey(greedy, GREEDY, () => firstWords(modest, questions())));
        const shown = [alone, beside].map((times) => `${rounded(median(times.at(-1) ?? []))} (${rounded(p95(times.at(-1) ?? []))})`);
        note(`round ${n} of ${rounds}: first token after ${shown[0]} ms alone, ${shown[1]} ms beside ${GREEDY_STREAMS} streams`);
      }
      const figures = {
        aloneP50Ms: rounded(median(alone.flat())),
        aloneP95Ms: rounded(p95(alone.flat())),
        besideP50Ms: rounded(median(beside.flat())),
        besideP95Ms: rounded(p95(beside.flat())),
      };
      return {
        figures,
        ratios: {
          'beside/alone p50': rounded(figures.besideP50Ms / figures.aloneP50Ms),
          'beside/alone p95': rounded(figures.besideP95Ms / figures.aloneP95Ms),
        },
        targets: { 'beside/alone p50': { atMost: 2 }, 'beside/alone p95': { atMost: 2 } },
        absent: {},
      };
    } finally {
      await grid.end();
    }
  },
};

/** The time to first token of each prompt in milliseconds. The prompts are random, so that the prefix cache does not help. */
async function firstWords(target: Target, questions: readonly string[]): Promise<number[]> {
  const times: number[] = [];
  for (const [n, prompt] of questions.entries()) {
    const client = await Client.open(target, { stream: true, tokens: TOKENS, model: MODEL, system: SYSTEM, prompt });
    times.push(await client.firstWord());
    client.close();
    // Vary the pause, so that requests do not synchronize with the engine's rounds.
    await sleep(PAUSE_MS + ((n * 37) % 100));
  }
  return times;
}

function p95(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length * 0.95)] ?? Number.NaN;
}
