import { randomUUID } from 'node:crypto';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';

import { readGgufHeader } from '#agent/inference/gguf-header.ts';
import { createInferenceHost, type InferenceHost } from '#agent/inference/inference-host.ts';
import { estimateModelMemory, type ModelUse } from '#contract/gguf/memory-estimate.ts';
import type { ChatMessage, GenerationRequest } from '#contract/inference/generation.ts';
import { MIB } from '#contract/primitives.ts';
import { realHost } from '#runtime/host.ts';
import { writeArchitecture } from '#tests/support/gguf/architectures.ts';
import { CACHE_KINDS, writeChatModel } from '#tests/support/gguf/chat-models.ts';
import { spell } from '#tests/support/gguf/tiny-vocabulary.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';

import { type BenchmarkOptions, type Findings, rounded, type Target } from '../benchmark.ts';
import { llamaServer } from '../inference/contenders.ts';

const USE = { contextSize: 4_096, sequences: 4 };
const EXCHANGES = 20;
/** Longer than the cache of the sliding window. */
const LONG_REPLY = 800;
/** Keeps random weights from ending a reply. */
const LETTERS = spell('abc').map((token) => ({ token, bias: 60 }));
/** A recurrent state of 19 MiB, which is most of the model. */
const LARGE_STATE = { layers: 8, width: 32, hidden: 32, heads: 48, keyValueHeads: 4, headLength: 128, vocabulary: 400 };

/** The prompt tokens that a chat computes with each kind of cache, beside llama-server, and the engine's memory after a long chat. */
export async function measureChats({ quick, note }: Pick<BenchmarkOptions, 'quick' | 'note'>): Promise<Findings> {
  const folder = await mkdtemp(path.join(os.tmpdir(), 'corpgrid-chat-'));
  const figures: Record<string, number> = {};
  const ratios: Record<string, number> = {};
  try {
    for (const kind of CACHE_KINDS) {
      const model = path.join(folder, `${kind}.gguf`);
      writeChatModel(model, kind);
      const ours = await withHost(model, USE, (host) => chat((messages, max) => askHost(host, { messages }, max)));
      figures[`${kind}ChatTokens`] = ours;
      if (LLAMA_SERVER === undefined) continue;
      const server = await llamaServer(model, LLAMA_SERVER, { ...USE, cachesPrompts: true });
      await using stack = new AsyncDisposableStack();
      stack.defer(() => server.end());
      const theirs = await chat((messages, max) => askServer(server.url, messages, max));
      figures[`${kind}ChatServerTokens`] = theirs;
      ratios[`${kind}ChatToServer`] = rounded(ours / theirs);
      note(`${kind}: ${ours} prompt tokens computed, and ${theirs} by llama-server`);
    }
    const memory = await memoryAfter(quick ? 20 : 200, path.join(folder, 'state.gguf'));
    ratios['chatMemoryToEstimate'] = rounded(memory.chatMemoryMiB / memory.chatEstimateMiB);
    return {
      figures: { ...figures, ...memory },
      ratios,
      targets: Object.fromEntries(Object.keys(ratios).map((name): [string, Target] => [name, { atMost: 1 }])),
      absent: LLAMA_SERVER === undefined ? { 'llama-server': 'set CORPGRID_LLAMA_SERVER' } : {},
    };
  } finally {
    await rm(folder, { recursive: true });
  }
}

/** Sums the computed prompt tokens. The generated text is not sent back, like reasoning, and every fifth reply is regenerated. */
async function chat(ask: (messages: ChatMessage[], maxTokens: number) => Promise<number>): Promise<number> {
  const messages: ChatMessage[] = [{ role: 'system', content: 'Be brief. '.repeat(60) }];
  let computed = 0;
  for (let exchange = 1; exchange <= EXCHANGES; exchange++) {
    messages.push({ role: 'user', content: `What is in file ${exchange}?` });
    computed += await ask(messages, exchange === 2 ? LONG_REPLY : 8);
    if (exchange % 5 === 0) computed += await ask(messages, 8);
    messages.push({ role: 'assistant', content: `It has ${exchange} lines.` });
  }
  return computed;
}

/** The memory is the weights, which are mapped from their file, and the anonymous pages of the process. Linux only. */
function memoryAfter(
  exchanges: number,
  model: string,
): Promise<Record<'chatMemoryMiB' | 'chatEarlyMemoryMiB' | 'chatEstimateMiB', number>> {
  writeArchitecture(model, 'hybrid', LARGE_STATE);
  const header = readGgufHeader(model);
  const use = { contextSize: 1_024, sequences: 1 };
  return withHost(model, use, async (host) => {
    const used: number[] = [];
    for (let exchange = 0; exchange < exchanges; exchange++) {
      await askHost(host, { prompt: spell(`${'x'.repeat(256 + 2 * exchange)}(..)`) }, 1);
      const kib = Number(/^RssAnon:\s+(\d+)/m.exec(await readFile(`/proc/${host.pid}/status`, 'utf8'))?.[1]);
      used.push(Math.round((kib * 1_024 + header.weightBytes) / MIB));
    }
    const chatEstimateMiB = Math.round(estimateModelMemory(header, use) / MIB);
    return { chatMemoryMiB: Math.max(...used), chatEarlyMemoryMiB: Math.max(...used.slice(0, 10)), chatEstimateMiB };
  });
}

async function withHost<T>(modelPath: string, use: ModelUse, work: (host: InferenceHost) => Promise<T>): Promise<T> {
  const log = { info() {}, warn() {} };
  const host = createInferenceHost({ host: realHost(), modelPath, name: 'chat', ...use, threads: 1, isDedicated: true, log, onState() {} });
  try {
    await host.load();
    return await work(host);
  } finally {
    await host.unload();
  }
}

function askHost(host: InferenceHost, input: Omit<GenerationRequest, 'sampling'>, maxTokens: number): Promise<number> {
  const sampling = { maxTokens, temperature: 0, topP: 1, seed: 1, stop: [], logitBias: LETTERS };
  return new Promise((resolve, reject) => {
    const handle = host.generate(
      { generation: randomUUID(), request: { ...input, sampling } },
      {
        tokens: (_from, ids) => handle.credit(ids.length),
        ended: (end) => (end.outcome === 'failed' ? reject(new Error(end.reason)) : resolve(end.promptTokens - (end.cachedTokens ?? 0))),
      },
    );
  });
}

async function askServer(url: string, messages: readonly ChatMessage[], maxTokens: number): Promise<number> {
  const body = { messages, max_tokens: maxTokens, temperature: 0, logit_bias: LETTERS.map(({ token, bias }) => [token, bias]) };
  const response = await fetch(`${url}/v1/chat/completions`, { method: 'POST', body: JSON.stringify(body) });
  if (!response.ok) throw new Error(`llama-server answered ${response.status}: ${await response.text()}`);
  return ((await response.json()) as { timings: { prompt_n: number } }).timings.prompt_n;
}
