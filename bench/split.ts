import { readdirSync, statSync } from 'node:fs';
import path from 'node:path';

import { ENGINE_BYTES } from '#contract/gguf/memory-estimate.ts';
import type { ModelReport } from '#contract/inference/models.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { agentOf, enginePidOf, mustRun, stagesOf, streamFrom, untilServing } from '#tests/support/split-grid.ts';

import { type Benchmark, median, rounded } from './benchmark.ts';
import { WIDTH, writeRandomModel } from './inference/random-model.ts';
import { compareSingleStage } from './inference/single-stage.ts';
import { usageOf } from './process-usage.ts';
import { type DelayProxy, startDelayProxy } from './split/delay-proxy.ts';

const AGENT = { slots: 0, dedicated: true, threads: 1 };
const NAMES = ['a', 'b', 'c'];
const SPEED_TARGETS = new Map([[0, 0.95], [1, 0.9], [5, 0.72]]); // prettier-ignore
const KILL_TOKENS = 300;

async function speedOf(grid: Grid, tokens: number, rounds: number): Promise<number> {
  const speeds: number[] = [];
  for (let round = 0; round < rounds; round++) speeds.push((await streamFrom(grid, 'large', tokens)).tokensPerSecond);
  return median(speeds);
}

async function fourStreams(grid: Grid, tokens: number): Promise<number> {
  const started = performance.now();
  await Promise.all(Array.from({ length: 4 }, () => streamFrom(grid, 'large', tokens)));
  return (4_000 * tokens) / (performance.now() - started);
}

function sliceBytesOf(grid: Grid, agent: string): number {
  const folder = path.join(grid.folder, agent, 'models');
  return readdirSync(folder).reduce((sum, name) => sum + (name.endsWith('.gguf') ? statSync(path.join(folder, name)).size : 0), 0);
}

/** Kills the engine of a random stage at a random token. Returns the number of streams that differ from an undisturbed one. */
async function wrongStreamsAfter(grid: Grid, kills: number): Promise<number> {
  const file = path.join(grid.folder, 'tiny.gguf');
  writeTinyLlama(file, { layers: 6, recite: ' one two three four' });
  await mustRun(grid, 'models', 'pull', file, '--name', 'tiny', '--context', '1024');
  await mustRun(grid, 'models', 'load', 'tiny', '--split', '3');
  const expected = await streamFrom(grid, 'tiny', KILL_TOKENS);
  let wrong = 0;
  for (let kill = 0; kill < kills; kill++) {
    const pid = enginePidOf(agentOf(grid, (await stagesOf(grid, 'tiny'))[Math.floor(Math.random() * NAMES.length)]));
    const at = 1 + Math.floor(Math.random() * 40);
    let wasKilled = false;
    const streamed = await streamFrom(grid, 'tiny', KILL_TOKENS, (chunks) => (wasKilled ||= chunks === at && process.kill(pid, 'SIGKILL')));
    if (!wasKilled || streamed.text !== expected.text || streamed.tokens !== expected.tokens) wrong += 1;
  }
  return wrong;
}

export const split: Benchmark = {
  about: 'a model split over three agents, against the same model on one: speed, traffic, downloads, memory and kills',
  async run({ quick, note }) {
    const [layers, tokens, rounds, kills] = quick ? [12, 16, 1, 2] : [36, 32, 3, 50];
    const grid = await startGrid();
    const proxies: DelayProxy[] = [];
    try {
      const file = path.join(grid.folder, 'large.gguf');
      writeRandomModel(file, { layers, wordsOnly: true });
      await mustRun(grid, 'models', 'pull', file, '--name', 'large', '--context', '512');
      note('the unsplit model');
      const single = await grid.startAgent('whole', AGENT);
      await untilServing(grid, 'large', ['whole']);
      const { text } = await streamFrom(grid, 'large', tokens);
      const whole = await speedOf(grid, tokens, rounds);
      await grid.client.post('/api/models/large/unload', {});
      await single.stop();

      note('three agents that are each too small for it');
      const { minBytes } = (await grid.client.get('/api/models/large/settings')) as ModelReport;
      const memory = `${Math.ceil((((minBytes ?? 0) - ENGINE_BYTES) * 0.49 + ENGINE_BYTES) / 1024 ** 2) + (quick ? 40 : 0)}M`;
      for (const _ of NAMES) proxies.push(await startDelayProxy(grid.url));
      const startAll = (): Promise<unknown> =>
        Promise.all(NAMES.map((name, at) => grid.startAgent(name, { ...AGENT, url: proxies[at]?.url ?? '', more: ['--memory', memory] })));
      await startAll();
      await untilServing(grid, 'large', NAMES);
      await mustRun(grid, 'models', 'load', 'large', '--split', '3');
      const downloads = proxies.map(({ bytes }, at) => bytes.down / sliceBytesOf(grid, NAMES[at] ?? ''));
      const isSame = (await streamFrom(grid, 'large', tokens)).text === text;
      const before = proxies.map(({ bytes }) => ({ ...bytes }));
      const { tokens: made } = await streamFrom(grid, 'large', 2 * tokens);
      const stages = await stagesOf(grid, 'large');
      // The head's link also carries the request and the text. The prompt's rows are sent only once, because they are cached.
      const legs = proxies.flatMap(({ bytes }, at) =>
        NAMES[at] === stages.at(-1)?.name ? [] : [bytes.up - (before[at]?.up ?? 0), bytes.down - (before[at]?.down ?? 0)],
      );
      const speeds = new Map<number, number>();
      for (const delayMs of SPEED_TARGETS.keys()) {
        for (const proxy of proxies) proxy.delayMs = delayMs;
        speeds.set(delayMs, await speedOf(grid, tokens, rounds));
      }
      for (const proxy of proxies) proxy.delayMs = 0;
      const four = await fourStreams(grid, tokens);
      const extra = stages.map((stage) => usageOf([enginePidOf(agentOf(grid, stage))]).megabytes - stage.memoryBytes / 1e6);

      note('a restart of the agents');
      await Promise.all(stages.map((stage) => agentOf(grid, stage).stop()));
      const downloaded = proxies.reduce((sum, { bytes }) => sum + bytes.down, 0);
      await startAll();
      await untilServing(grid, 'large', NAMES);
      await streamFrom(grid, 'large', 1);
      const restartBytes = proxies.reduce((sum, { bytes }) => sum + bytes.down, 0) - downloaded;
      await grid.client.post('/api/models/large/unload', {});

      note(`${kills} kills`);
      const wrong = await wrongStreamsAfter(grid, kills);
      note('one stage beside llama-server');
      const alone = LLAMA_SERVER === undefined ? null : await compareSingleStage(file, LLAMA_SERVER, { rounds, tokens });
      const speedRatios = [...speeds].map(([ms, speed]) => [`speed at ${ms} ms per hop / unsplit`, rounded(speed / whole)] as const);
      return {
        figures: {
          'unsplit ms per token': rounded(1_000 / whole),
          'greedy completions that differ from the unsplit one': Number(!isSame),
          'bytes per token and hop beyond the row': rounded(Math.max(...legs) / made - 4 * WIDTH),
          'KB received at a restart': rounded(restartBytes / 1e3),
          'MB per stage beyond weights and cache': rounded(Math.max(...extra)),
          kills,
          'streams with a lost or repeated token': wrong,
        },
        ratios: {
          ...Object.fromEntries(speedRatios),
          'four streams / one stream': rounded(four / (speeds.get(0) ?? 1)),
          'download / own slice': rounded(Math.max(...downloads)),
          ...(alone && { 'one stage / llama-server': rounded(alone.ratio) }),
        },
        targets: {
          ...(!quick && { 'unsplit ms per token': { atLeast: 50 } }),
          ...Object.fromEntries(
            quick ? [] : [...SPEED_TARGETS].map(([ms, atLeast]) => [`speed at ${ms} ms per hop / unsplit`, { atLeast }]),
          ),
          'greedy completions that differ from the unsplit one': { atMost: 0 },
          'bytes per token and hop beyond the row': { atMost: 128 },
          // The handshakes, the commands and the rows of one prompt.
          'KB received at a restart': { atMost: 500 },
          'MB per stage beyond weights and cache': { atMost: 300 },
          'streams with a lost or repeated token': { atMost: 0 },
          'download / own slice': { atMost: 1.01 },
          ...(!quick && alone && { 'one stage / llama-server': { atLeast: 0.97 } }),
        },
        absent: alone === null ? { 'llama-server': 'set CORPGRID_LLAMA_SERVER' } : {},
      };
    } finally {
      await grid.end();
      for (const proxy of proxies) proxy.close();
    }
  },
};
