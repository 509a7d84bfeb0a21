import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cp } from 'node:fs/promises';
import path from 'node:path';

import OpenAI from 'openai';

import { freePort } from '#agent/inference/llama-server/free-port.ts';
import type { Grid } from '#tests/support/grid.ts';
import { hubModel, SMOL } from '#tests/support/hub-models.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { median, type Part } from '../benchmark.ts';

const ROUNDS = 4;
const STREAMS = 32;
/** This build takes twice as long for a step of 31 streams as for one of 32, so short replies would measure how the requests arrive. */
const TOKENS = 64;
/** As in a sandbox with one core. */
const ONE_THREAD = { ...process.env, OMP_NUM_THREADS: '1', MKL_NUM_THREADS: '1', OPENBLAS_NUM_THREADS: '1' };
const MODEL = 'smol';
const ARGS = `-m smol.gguf -t 1 -np ${STREAMS} -c 8192 --cache-ram 0 --ignore-eos --port`.split(' ');

/** Compares a llama-server that the grid starts with one that is started and used directly. */
export async function modelServer(grid: Grid, note: (text: string) => void): Promise<Part> {
  if (LLAMA_SERVER === undefined) return { absent: { 'llama-server': 'set CORPGRID_LLAMA_SERVER' } };
  await register(grid);
  const port = await freePort();
  const direct = clientOf(`http://127.0.0.1:${port}`, 'none');
  const ours = clientOf(grid.url, grid.adminKey);
  await stream(ours, 1);
  const measured: Record<'directStart' | 'gridStart' | 'directRate' | 'gridRate', number>[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    await grid.client.modelAction(MODEL, 'unload');
    await waitUntil(
      'the server has stopped',
      async () => (await grid.client.jobs(1, undefined, { name: MODEL }))[0]?.state === 'cancelled',
    );
    const gridStart = await secondsOf(() => stream(ours, 1));
    const server = spawn(LLAMA_SERVER, [...ARGS, String(port)], { cwd: grid.folder, env: ONE_THREAD, stdio: 'ignore' });
    const exited = once(server, 'exit');
    try {
      const directStart = await secondsOf(() => waitUntil('the server answers', () => stream(direct, 1).then(Boolean, () => false)));
      const rates = new Map<OpenAI, number>();
      for (const client of round % 2 === 0 ? [direct, ours] : [ours, direct]) rates.set(client, await rateOf(client));
      measured.push({ directStart, gridStart, directRate: rates.get(direct) ?? 0, gridRate: rates.get(ours) ?? 0 });
      note(`a model server: ${JSON.stringify(measured.at(-1))}`);
    } finally {
      server.kill('SIGKILL');
      await exited;
    }
  }
  const of = (pick: (round: (typeof measured)[number]) => number): number => median(measured.map(pick));
  return {
    figures: {
      serverTokensPerSecond: of(({ directRate }) => directRate),
      serverStartSeconds: of(({ directStart }) => directStart),
      addedStartSeconds: of(({ directStart, gridStart }) => gridStart - directStart),
    },
    ratios: { 'server grid/direct': of(({ directRate, gridRate }) => gridRate / directRate) },
    targets: { 'server grid/direct': { atLeast: 0.95 }, addedStartSeconds: { atMost: 3 } },
  };
}

async function register(grid: Grid): Promise<void> {
  const { device } = await grid.startAgent('server', { dedicated: true });
  await grid.corpgrid('builders', 'add', device);
  await cp(await hubModel(SMOL, 'Q8_0'), path.join(grid.folder, 'smol.gguf'));
  const options = '--port 8000 --no-workdir --conda llama.cpp=9222=cpu* --input smol.gguf'.split(' ');
  const variables = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
  const { code, stderr } = await runCorpgrid(
    ['models', 'serve', MODEL, ...options, '--', 'llama-server', ...ARGS, '8000'],
    variables,
    grid.folder,
  );
  if (code !== 0) throw new Error(stderr);
}

function clientOf(url: string, apiKey: string): OpenAI {
  return new OpenAI({ baseURL: `${url}/v1`, apiKey, maxRetries: 0 });
}

/** Returns the number of generated tokens. */
async function stream(client: OpenAI, max_tokens: number): Promise<number> {
  const request = { model: MODEL, prompt: 'Once upon', temperature: 0, max_tokens, stream_options: { include_usage: true } };
  let tokens = 0;
  for await (const { usage } of await client.completions.create({ ...request, stream: true })) tokens = usage?.completion_tokens ?? tokens;
  return tokens;
}

async function rateOf(client: OpenAI): Promise<number> {
  const start = performance.now();
  const counts = await Promise.all(Array.from({ length: STREAMS }, () => stream(client, TOKENS)));
  return (counts.reduce((sum, count) => sum + count) * 1_000) / (performance.now() - start);
}

async function secondsOf(run: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  await run();
  return (performance.now() - start) / 1_000;
}
