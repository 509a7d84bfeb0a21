import { mkdtemp, rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';

import { randomFrom } from '#tests/support/gguf/random-weights.ts';

import { type Benchmark, median, rounded } from './benchmark.ts';
import { MODEL } from './inference/completions-client.ts';
import { bareLibrary, type Contender, llamaServer, ourGrid, ourHost, SEQUENCES } from './inference/contenders.ts';
import { longChat } from './inference/long-chat.ts';
import { FIRST_WORD, VOCABULARY, writeRandomModel } from './inference/random-model.ts';

const STREAMS = [1, 4, SEQUENCES];
const PROMPT_TOKENS = 8;
const LONG_PROMPT = 256;
/** The minimum ratio to llama-server's throughput, by the number of streams. */
const AT_LEAST: Readonly<Record<number, number>> = { 1: 0.65, 4: 0.65, 8: 0.65 };
/** Only the first ratio has targets. The others show which layer loses speed: the grid, the host or the library. */
const RATIOS = {
  gridToServer: ['grid', 'server'],
  gridToHost: ['grid', 'host'],
  hostToBare: ['host', 'bare'],
  bareToServer: ['bare', 'server'],
} as const;
const PROGRAM = process.env['CORPGRID_LLAMA_SERVER'] ?? 'llama-server';

/**
 * Tokens per second of a generated model: through a real grid's gateway, on its inference host alone, on the bare library, and on the
 * llama-server that CORPGRID_LLAMA_SERVER names. Each uses one thread, and they alternate so that noise affects all alike.
 */
export const inference: Benchmark = {
  about:
    'tokens per second of a grid at 1, 4 and 8 streams, and its first token in a long chat with tools, beside its host alone, the bare library and llama-server',
  async run({ quick, note }) {
    const folder = await mkdtemp(path.join(os.tmpdir(), 'corpgrid-inference-'));
    const contenders = new Map<string, Contender>();
    const absent: Record<string, string> = {};
    try {
      const model = path.join(folder, `${MODEL}.gguf`);
      writeRandomModel(model, { wordsOnly: true });
      contenders.set('grid', await ourGrid(model));
      contenders.set('host', await ourHost(model));
      contenders.set('bare', await bareLibrary(model));
      try {
        contenders.set('server', await llamaServer(model, PROGRAM));
      } catch (error) {
        absent['llama-server'] = error instanceof Error ? error.message : String(error);
      }
      const measured = await measure(contenders, { ...(quick ? QUICK : FULL), note });
      if (quick) return { ...findingsOf(measured), absent };
      const program = contenders.has('server') ? PROGRAM : undefined;
      for (const contender of contenders.values()) await contender.end();
      contenders.clear();
      const [speed, chat] = [findingsOf(measured), await longChat(folder, program)];
      return {
        figures: { ...speed.figures, ...chat.figures },
        ratios: { ...speed.ratios, ...chat.ratios },
        targets: { ...speed.targets, ...chat.targets },
        absent,
      };
    } finally {
      for (const contender of contenders.values()) await contender.end();
      await rm(folder, { recursive: true });
    }
  },
};

interface Settings {
  readonly rounds: number;
  /** How often each round repeats the measurements that take about a second. A single one varies by 10%, and the target allows 5%. */
  readonly repeats: number;
  readonly answer: number;
  readonly streamCounts: readonly number[];
  readonly longPromptTokens: number;
  readonly note: (text: string) => void;
}

const FULL = { rounds: 5, repeats: 4, answer: 96, streamCounts: STREAMS, longPromptTokens: LONG_PROMPT };
const QUICK = { rounds: 1, repeats: 1, answer: 12, streamCounts: [1, 4], longPromptTokens: 64 };

async function measure(
  contenders: ReadonlyMap<string, Contender>,
  { rounds, repeats, answer, streamCounts, longPromptTokens, note }: Settings,
): Promise<Map<string, number[]>> {
  const random = randomFrom(5);
  const word = (): number => FIRST_WORD + Math.floor(random() * (VOCABULARY - FIRST_WORD));
  // Each prompt starts with a different token, so no prefix is cached.
  let opening = FIRST_WORD;
  const prompt = (length: number): number[] => [opening++, ...Array.from({ length: length - 1 }, word)];
  const results = new Map<string, number[]>();
  for (const contender of contenders.values()) await contender.generate(prompt(PROMPT_TOKENS), 4);
  const answers = async (streams: number): Promise<void> => {
    const prompts = Array.from({ length: streams }, () => prompt(PROMPT_TOKENS));
    await each(contenders, results, `Tokens${streams}`, async (contender) => {
      const counts = await Promise.all(prompts.map((p) => contender.generate(p, answer)));
      if (counts.some((count) => count !== answer)) throw new Error(`completions of ${counts.join(', ')} tokens instead of ${answer}`);
      return streams * answer;
    });
  };
  const longPrompt = async (): Promise<void> => {
    const long = prompt(longPromptTokens);
    await each(contenders, results, 'Prompt', async (contender) => {
      await contender.generate(long, 1);
      return longPromptTokens;
    });
  };
  for (let round = 0; round < rounds; round++) {
    for (const streams of streamCounts) for (let n = 0; n < (streams === 1 ? repeats : 1); n++) await answers(streams);
    for (let n = 0; n < repeats; n++) await longPrompt();
    note(`round ${round + 1} of ${rounds}: ${Array.from(results, ([name, v]) => `${name} ${rounded(v.at(-1) ?? 0)}`).join(', ')}`);
  }
  return results;
}

/** Runs the same work on all contenders, and rotates which one goes first. */
async function each(
  contenders: ReadonlyMap<string, Contender>,
  results: Map<string, number[]>,
  what: string,
  work: (contender: Contender) => Promise<number>,
): Promise<void> {
  const all = [...contenders];
  const first = (results.get(`grid${what}`)?.length ?? 0) % all.length;
  const turned = [...all.slice(first), ...all.slice(0, first)];
  for (const [name, contender] of turned) {
    const from = performance.now();
    const tokens = await work(contender);
    const perSecond = tokens / ((performance.now() - from) / 1_000);
    results.set(`${name}${what}`, [...(results.get(`${name}${what}`) ?? []), perSecond]);
  }
}

function findingsOf(measured: ReadonlyMap<string, readonly number[]>) {
  const figures: Record<string, number> = {};
  for (const [name, values] of measured) figures[`${name}PerSecond`] = rounded(median(values));
  const ratios: Record<string, number> = {};
  const targets: Record<string, { atLeast: number }> = {};
  for (const what of [...STREAMS.map((n) => `Tokens${n}`), 'Prompt']) {
    for (const [name, [one, other]] of Object.entries(RATIOS)) {
      const theirs = measured.get(`${other}${what}`);
      // Divide within each round, so that noise affects both sides.
      const pairs = (measured.get(`${one}${what}`) ?? []).map((value, i) => value / (theirs?.[i] ?? Number.NaN));
      if (theirs !== undefined) ratios[`${name}${what}`] = rounded(median(pairs));
    }
  }
  for (const n of STREAMS) if (measured.has(`gridTokens${n}`)) targets[`gridToServerTokens${n}`] = { atLeast: AT_LEAST[n] ?? 1 };
  targets['gridToServerPrompt'] = { atLeast: 0.7 };
  return { figures, ratios, targets };
}
