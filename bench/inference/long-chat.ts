import { mkdtemp, rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';

import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { chatTemplates } from '#tests/support/llama-source.ts';

import { type Benchmark, type Findings, median, rounded } from '../benchmark.ts';
import { MODEL } from './completions-client.ts';
import { llamaServer, ourGrid, type Served } from './contenders.ts';
import { writeRandomModel } from './random-model.ts';

/** A coding agent's conversation: a long system prompt with tools, then short exchanges that extend it. */

const TOOLS = Array.from({ length: 20 }, (_, index) => ({
  type: 'function',
  function: {
    name: `tool_${index}`,
    description: 'Reads a file.',
    parameters: { type: 'object', properties: { path: { type: 'string' }, line: { type: 'integer' } }, required: ['path'] },
  },
}));
/** The model's vocabulary has about one token per character. The tools and the template take about this many. */
const FIXED_TOKENS = 4_700;
const SENTENCE = 'Keep each change small. ';
const LATER_REQUESTS = 5;

interface FirstToken {
  readonly ms: number;
  readonly promptTokens: number;
}

async function firstToken({ url, key }: Served, messages: readonly object[]): Promise<FirstToken> {
  const from = performance.now();
  const response = await fetch(`${url}/v1/chat/completions`, {
    method: 'POST',
    headers: { authorization: `Bearer ${key}`, 'content-type': 'application/json' },
    body: JSON.stringify({
      model: MODEL,
      messages,
      tools: TOOLS,
      max_tokens: 2,
      temperature: 0,
      stream: true,
      stream_options: { include_usage: true },
    }),
  });
  let text = '';
  let ms: number | undefined;
  for await (const part of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
    text += part;
    if (/"content":"[^"]/.test(text)) ms ??= performance.now() - from;
  }
  const promptTokens = Number(/"prompt_tokens":(\d+)/.exec(text)?.[1]);
  if (ms === undefined || Number.isNaN(promptTokens)) throw new Error(`${url} answered ${response.status}: ${text.slice(-300)}`);
  return { ms, promptTokens };
}

export const longChat: Benchmark = {
  about: 'time to first token in a chat with 20 tools and a prompt of 16,000 tokens, beside llama-server',
  run: ({ quick }) => measure(quick ? 6_000 : 16_000),
};

/**
 * The model has one layer of random weights, and a template with tools. That shortens the first exchange, and leaves mostly the time to
 * render and tokenize the prompt, which makes both targets harder.
 */
async function measure(tokens: number): Promise<Findings> {
  await using stack = new AsyncDisposableStack();
  const folder = stack.adopt(await mkdtemp(path.join(os.tmpdir(), 'corpgrid-chat-')), (made) => rm(made, { recursive: true }));
  const shape = { contextSize: tokens + 1_024, sequences: 1 };
  const model = path.join(folder, `${MODEL}.gguf`);
  const template = chatTemplates().get('Qwen-Qwen2.5-7B-Instruct') ?? '';
  writeRandomModel(model, { wordsOnly: true, layers: 1, contextLength: shape.contextSize, template });
  const start = async (starting: Promise<Served>): Promise<Served> => stack.adopt(await starting, (served) => served.end());
  const contenders = [await start(ourGrid(model, shape))];
  if (LLAMA_SERVER !== undefined) contenders.push(await start(llamaServer(model, LLAMA_SERVER, { ...shape, cachesPrompts: true })));

  const messages = [{ role: 'system', content: SENTENCE.repeat((tokens - FIXED_TOKENS) / SENTENCE.length) }];
  const timings = contenders.map((): FirstToken[] => []);
  for (let nth = 0; nth <= LATER_REQUESTS; nth++) {
    messages.push({ role: 'user', content: `Now look at the next file, number ${nth}, and tell me what it does.` });
    for (const [index, served] of contenders.entries()) timings[index]?.push(await firstToken(served, messages));
    messages.push({ role: 'assistant', content: 'It reads the settings.' });
  }
  const [grid, server] = timings.map(([first, ...later]) => ({ ...first, laterMs: median(later.map(({ ms }) => ms)) }));
  const { ms = Number.NaN, promptTokens = 0, laterMs = Number.NaN } = grid ?? {};
  return {
    figures: {
      chatPromptTokens: promptTokens,
      gridFirstTurnMs: rounded(ms),
      gridLaterTurnMs: rounded(laterMs),
      ...(server && {
        serverPromptTokens: server.promptTokens ?? 0,
        serverFirstTurnMs: rounded(server.ms ?? 0),
        serverLaterTurnMs: rounded(server.laterMs),
      }),
    },
    ratios: { firstToLaterTurn: rounded(ms / laterMs), ...(server && { gridToServerLaterTurn: rounded(laterMs / server.laterMs) }) },
    targets: { firstToLaterTurn: { atLeast: 10 }, gridToServerLaterTurn: { atMost: 1.2 } },
    absent: server === undefined ? { 'llama-server': 'set CORPGRID_LLAMA_SERVER' } : {},
  };
}
