import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { meanOf } from '#agent/inference/onnx/onnx-model.ts';
import { NO_TELEMETRY, onnxPackage } from '#agent/inference/onnx/onnx-packages.ts';
import { type Benchmark, median, rounded } from '#bench/benchmark.ts';
import { usageOf } from '#bench/support/process-usage.ts';
import { startGrid } from '#tests/support/grid.ts';
import { startHubDouble } from '#tests/support/hub-double.ts';
import { hubFolder, hubModel } from '#tests/support/hub-models.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { MINILM, onnxGraph, onnxRepository } from '#tests/support/onnx-models.ts';
import { childrenOf } from '#tests/support/process-list.ts';
import { sentenceTransformers } from '#tests/support/sentence-transformers.ts';

import { MODEL } from './completions-client.ts';
import { llamaServer } from './contenders.ts';
import { randomTexts } from './embeddings.ts';

const SENTENCES = 1_000;
/** The default of Sentence Transformers. */
const BATCH = 32;

interface Embedder {
  embed(texts: readonly string[]): Promise<number[][]>;
  cpuSeconds(): number;
}

export const encoderCpu: Benchmark = {
  about: 'a part of `inference`: the CPU time of a whole grid for 1,000 embeddings, beside ONNX Runtime alone and llama-server',
  async run({ quick, note }) {
    await using stack = new AsyncDisposableStack();
    const absent: Record<string, string> = {};
    const grid = await pulledOnGrid(stack);
    const contenders = Object.entries({ grid, gridInSmallRequests: inSmallRequests(grid), runtime: await runtimeAlone(stack) });
    if (LLAMA_SERVER === undefined) absent['llama-server'] = 'set CORPGRID_LLAMA_SERVER';
    else {
      const shape = { contextSize: 256, sequences: BATCH, cachesPrompts: false };
      const server = stack.adopt(await llamaServer(await hubModel(MINILM), LLAMA_SERVER, shape, ['--embeddings']), (one) => one.end());
      contenders.push(['server', overHttp(server.url, server.key, [server.pid])]);
    }
    const texts = randomTexts()(SENTENCES, 13);
    for (const [, contender] of contenders) await contender.embed(texts.slice(0, 100));

    const rounds: Record<string, number>[] = [];
    const vectors: Record<string, number[][]> = {};
    for (let round = 0; round < (quick ? 1 : 5); round++) {
      const seconds: Record<string, number> = {};
      for (const [name, contender] of round % 2 === 0 ? contenders : contenders.toReversed()) {
        const before = contender.cpuSeconds();
        vectors[name] = await contender.embed(texts);
        seconds[name] = rounded(contender.cpuSeconds() - before);
      }
      rounds.push(seconds);
      note(`CPU seconds for ${SENTENCES} sentences, round ${round + 1}: ${JSON.stringify(seconds)}`);
    }
    const figures = Object.fromEntries(contenders.map(([name]) => [`${name}CpuSeconds`, median(rounds.map((one) => one[name] ?? NaN))]));
    if (process.env['CORPGRID_REFERENCE_PYTHON'] === undefined) absent['Sentence Transformers'] = 'set CORPGRID_REFERENCE_PYTHON';
    else {
      const [reference = []] = await sentenceTransformers([{ folder: await hubFolder(MINILM), texts }]);
      for (const [name, own] of Object.entries(vectors))
        figures[`${name}LeastCosine`] = Math.min(...reference.map(({ output }, i) => cosineOf(output, own[i] ?? [])));
    }
    const gridTo = (name: string): number => rounded(median(rounds.map((one) => (one['grid'] ?? NaN) / (one[name] ?? NaN))));
    return {
      figures,
      ratios: { gridToRuntimeCpu: gridTo('runtime'), ...(LLAMA_SERVER !== undefined && { gridToServerCpu: gridTo('server') }) },
      targets: { gridToRuntimeCpu: { atMost: 1.25 }, gridToServerCpu: { atMost: 0.6 }, gridLeastCosine: { atLeast: 0.9999 } },
      absent,
    };
  },
};

/** Counts the coordinator, PostgreSQL, the agent and its inference host. */
async function pulledOnGrid(stack: AsyncDisposableStack): Promise<Embedder> {
  const hub = stack.adopt(await startHubDouble(), (one) => one.close());
  hub.repositories.set(MINILM, { files: await onnxRepository(MINILM) });
  const grid = stack.adopt(await startGrid({ environment: { HF_ENDPOINT: hub.url } }), (one) => one.end());
  const agent = await grid.startAgent('worker', { slots: 0, threads: 1 });
  const { code, stderr } = await grid.corpgrid('models', 'pull', `hf:${MINILM}`, '--name', MODEL, '--engine', 'onnx');
  if (code !== 0) throw new Error(stderr);
  return overHttp(grid.url, grid.adminKey, [grid.coordinator.pid, agent.pid]);
}

function overHttp(url: string, key: string, pids: readonly number[]): Embedder {
  const treeOf = (pid: number): number[] => [pid, ...childrenOf(pid).flatMap(treeOf)];
  return {
    cpuSeconds: () => usageOf(pids.flatMap(treeOf)).cpuSeconds,
    async embed(input) {
      const headers = { 'content-type': 'application/json', authorization: `Bearer ${key}` };
      const response = await fetch(`${url}/v1/embeddings`, { method: 'POST', headers, body: JSON.stringify({ model: MODEL, input }) });
      if (!response.ok) throw new Error(`${url} refused the embeddings with ${response.status}: ${await response.text()}`);
      return ((await response.json()) as { data: { embedding: number[] }[] }).data.map(({ embedding }) => embedding);
    },
  };
}

function inSmallRequests(whole: Embedder): Embedder {
  return {
    ...whole,
    async embed(texts) {
      const vectors: number[][] = [];
      for (let from = 0; from < texts.length; from += BATCH) vectors.push(...(await whole.embed(texts.slice(from, from + BATCH))));
      return vectors;
    },
  };
}

/** In this process, with its default options on one thread. The texts are sorted by their token counts, so batches have little padding. */
async function runtimeAlone(stack: AsyncDisposableStack): Promise<Embedder> {
  Object.assign(process.env, NO_TELEMETRY);
  const { InferenceSession, Tensor } = onnxPackage('onnxruntime-node');
  const session = await InferenceSession.create(await readFile(await onnxGraph(MINILM)), { intraOpNumThreads: 1 });
  stack.defer(() => session.release());
  const json = await readFile(path.join(await hubFolder(MINILM), 'tokenizer.json'), 'utf8');
  const tokenizer = onnxPackage('tokenizers').Tokenizer.fromString(json);
  tokenizer.disablePadding();
  return {
    cpuSeconds: () => usageOf([process.pid]).cpuSeconds,
    async embed(texts) {
      const encoded = await Promise.all(texts.map((text) => tokenizer.encode(text, null, { addSpecialTokens: true })));
      const waiting = encoded.map((one, index) => ({ index, ids: one.getIds() })).sort((a, b) => a.ids.length - b.ids.length);
      const vectors: number[][] = [];
      while (waiting.length > 0) {
        const batch = waiting.splice(0, BATCH);
        const length = batch.at(-1)?.ids.length ?? 0;
        const padded = batch.flatMap(({ ids }) => Array.from({ length }, (_, i) => ids[i] ?? 0));
        const tensor = (values: number[]): unknown => new Tensor('int64', BigInt64Array.from(values, BigInt), [batch.length, length]);
        const inputs = {
          input_ids: tensor(padded),
          attention_mask: tensor(padded.map(Math.sign)),
          token_type_ids: tensor(padded.map(() => 0)),
        };
        const states = (await session.run(inputs, ['last_hidden_state']))['last_hidden_state']?.data as Float32Array;
        const width = states.length / padded.length;
        for (const [row, { index, ids }] of batch.entries())
          vectors[index] = meanOf(states.subarray(row * length * width), ids.length, width);
      }
      return vectors;
    },
  };
}

function cosineOf(a: readonly number[], b: readonly number[]): number {
  return a.reduce((sum, value, i) => sum + value * (b[i] ?? NaN), 0) / Math.hypot(...a) / Math.hypot(...b);
}
