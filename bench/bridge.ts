import { type ChildProcess, fork } from 'node:child_process';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { startGrid, type Grid } from '#tests/support/grid.ts';

import { type Benchmark, type Findings, median, merged, rounded } from './benchmark.ts';
import { withGreedyKey, Client, GREEDY_STREAMS, latencies, type Target, throughput } from './bridge/bridge-load.ts';
import { modelServer } from './bridge/model-server.ts';

const SUPPORT = path.resolve(import.meta.dirname, '../tests/support');
const TOKENS = 64;
const MORE_TOKENS = 1_024;
const CONNECTIONS = 32;
const STREAMS = 2_000;
const TOKEN_EVERY_MS = 500;
/** The model that the greedy key and the modest key share. */
const NARROW = { model: 'narrow', sequences: 4, everyMs: 5 };

/**
 * Measures the overhead of the OpenAI API, from the client's socket to a device and back. The coordinator, the agent and the load run in
 * separate processes, with the real agent link. The engine is a script that emits its tokens at once and computes nothing. The baseline,
 * measured alternately, is a bare HTTP server that returns the same responses without a grid.
 */
export const bridge: Benchmark = {
  about: 'latency, cost per token, requests per second and memory of the OpenAI API, beside a bare engine',
  async run({ quick, note }) {
    const rounds = quick ? 2 : 5;
    const seconds = quick ? 1.5 : 4;
    const requests = quick ? 150 : 600;
    const children: ChildProcess[] = [];
    const grid = await startGrid();
    try {
      const { token } = (await grid.client.post('/api/tokens', { name: 'bench', uses: 2 })) as { token: string };
      const { key } = (await grid.client.post('/api/keys', { name: 'bench', tenant: 'bench' })) as { key: string };
      const bare: Target = { port: Number(await spawned(children, 'bare-engine-process.ts', [])), key };
      await spawned(children, 'scripted-agent-process.ts', [grid.url, token]);
      await spawned(children, 'scripted-agent-process.ts', [grid.url, token, NARROW.model, String(NARROW.sequences)]);
      const { key: other } = (await grid.client.post('/api/keys', { name: 'other', tenant: 'other' })) as { key: string };
      const ours: Target = { port: Number(new URL(grid.url).port), key };
      const measured: Record<string, number>[] = [];
      for (let n = 1; n <= rounds; n++) {
        const round: Record<string, number> = {};
        for (const [name, target] of [
          ['bare', bare],
          ['grid', ours],
        ] as const) {
          round[`${name}WholeMs`] = median(await latencies(target, { stream: false, tokens: TOKENS }, requests));
          round[`${name}StreamMs`] = median(await latencies(target, { stream: true, tokens: TOKENS }, requests));
          round[`${name}LongStreamMs`] = median(await latencies(target, { stream: true, tokens: MORE_TOKENS }, requests / 10));
          round[`${name}WholePerSecond`] = await throughput(
            target,
            { stream: false, tokens: TOKENS },
            { connections: CONNECTIONS, seconds },
          );
          round[`${name}StreamPerSecond`] = await throughput(
            target,
            { stream: true, tokens: TOKENS },
            { connections: CONNECTIONS, seconds },
          );
        }
        note(
          `round ${n} of ${rounds}: ${Object.entries(round)
            .map(([name, value]) => `${name} ${rounded(value)}`)
            .join(', ')}`,
        );
        measured.push(round);
      }
      note(`a key with ${GREEDY_STREAMS} streams beside another`);
      const beside = await besideAndAlone(ours, { ...ours, key: other }, quick ? 15 : 60);
      note(`holding ${STREAMS} streams open`);
      const held = await holdStreams(ours, grid, quick ? 6 : 30);
      return merged([findingsOf(measured, held, beside), await modelServer(grid, note)]);
    } finally {
      for (const child of children) child.disconnect();
      await grid.end();
    }
  },
};

/** Starts a process from tests/support and returns the first line that it prints. */
async function spawned(children: ChildProcess[], program: string, args: readonly string[]): Promise<string> {
  const child = fork(path.join(SUPPORT, program), args, { stdio: ['ignore', 'pipe', 'inherit', 'ipc'], execArgv: [] });
  children.push(child);
  const { promise, resolve, reject } = Promise.withResolvers<string>();
  child.stdout?.once('data', (line: Buffer) => resolve(line.toString().trim()));
  child.once('exit', (code) => reject(new Error(`${program} ended with ${code}`)));
  return promise;
}

function residentMiB(pid: number): number {
  const kib = /VmRSS:\s+(\d+) kB/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1];
  return Number(kib) / 1_024;
}

interface Beside {
  readonly aloneMs: number;
  readonly besideMs: number;
}

/** The time to first token of a modest key: alone, and while another key oversubscribes the model. */
async function besideAndAlone(greedy: Target, modest: Target, answers: number): Promise<Beside> {
  const { model, everyMs } = NARROW;
  const one = await Client.open(modest, { stream: true, tokens: 4, everyMs, model });
  const measure = async (): Promise<number> => {
    const times: number[] = [];
    for (let n = 0; n < answers; n++) times.push(await one.firstWord());
    return median(times);
  };
  try {
    await measure();
    const aloneMs = await measure();
    return { aloneMs, besideMs: await withGreedyKey(greedy, { stream: true, tokens: 100, everyMs, model }, measure) };
  } finally {
    one.close();
  }
}

interface OpenStreamsMemory {
  readonly streams: number;
  readonly openMiB: number;
  readonly endMiB: number;
}

/** Holds all streams open with slow tokens, and measures the coordinator's memory after they open and before they end. */
async function holdStreams(target: Target, { coordinator }: Grid, seconds: number): Promise<OpenStreamsMemory> {
  const tokens = Math.ceil((seconds * 1_000 + 6_000) / TOKEN_EVERY_MS);
  const clients: Client[] = [];
  for (let n = 0; n < STREAMS; n++) clients.push(await Client.open(target, { stream: true, tokens, everyMs: TOKEN_EVERY_MS }));
  try {
    // A stream that breaks off is counted as missing, at the end.
    const whole = Promise.allSettled(clients.map((client) => client.ask()));
    await sleep(4_000);
    const openMiB = residentMiB(coordinator.pid);
    await sleep(seconds * 1_000);
    const endMiB = residentMiB(coordinator.pid);
    const streams = (await whole).filter((answer) => answer.status === 'fulfilled' && answer.value.includes('[DONE]')).length;
    return { streams, openMiB, endMiB };
  } finally {
    for (const client of clients) client.close();
  }
}

function findingsOf(rounds: readonly Record<string, number>[], held: OpenStreamsMemory, { aloneMs, besideMs }: Beside): Findings {
  const of = (pick: (round: Record<string, number>) => number): number => rounded(median(rounds.map(pick)));
  const get = (round: Record<string, number>, name: string): number => round[name] ?? Number.NaN;
  const figures: Record<string, number> = {};
  for (const name of Object.keys(rounds[0] ?? {})) figures[name] = of((round) => get(round, name));
  figures['addedLatencyMs'] = of((round) => get(round, 'gridWholeMs') - get(round, 'bareWholeMs'));
  // The cost per token is the time by which a long stream exceeds a short one. The bare server's time is not subtracted, because the grid
  // does not run on top of it.
  const perToken = (round: Record<string, number>, name: string): number =>
    ((get(round, `${name}LongStreamMs`) - get(round, `${name}StreamMs`)) * 1_000) / (MORE_TOKENS - TOKENS);
  for (const name of ['bare', 'grid']) figures[`${name}PerTokenUs`] = of((round) => perToken(round, name));
  figures['firstWordAloneMs'] = rounded(aloneMs);
  figures['firstWordBesideGreedMs'] = rounded(besideMs);
  figures['concurrentStreams'] = held.streams;
  figures['streamsOpenMiB'] = rounded(held.openMiB);
  figures['streamsEndMiB'] = rounded(held.endMiB);
  return {
    figures,
    ratios: {
      'grid/bare whole': of((round) => get(round, 'gridWholePerSecond') / get(round, 'bareWholePerSecond')),
      'grid/bare streamed': of((round) => get(round, 'gridStreamPerSecond') / get(round, 'bareStreamPerSecond')),
      'first word beside/alone': rounded(besideMs / aloneMs),
      'memory end/open': rounded(held.endMiB / held.openMiB),
    },
    targets: {
      addedLatencyMs: { atMost: 3.5 },
      gridPerTokenUs: { atMost: 5 },
      'grid/bare whole': { atLeast: 0.3 },
      'grid/bare streamed': { atLeast: 1 },
      'first word beside/alone': { atMost: 2 },
      concurrentStreams: { atLeast: STREAMS },
      'memory end/open': { atMost: 1.1 },
    },
    absent: {},
  };
}
