import OpenAI from 'openai';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

import type { AnswerReceipt } from '#contract/receipts/answer-receipt.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { hubModel, SMOL } from '#tests/support/hub-models.ts';
import { agentOf, enginePidOf, mustRun, stagesOf, untilServing } from '#tests/support/split-grid.ts';

import { endWithoutLeak } from './grid-under-test.ts';

/** A trained model on three agents: whole, moved in the middle of a stream, and split. The tests continue one another. */

const AGENT = { slots: 0, dedicated: true, threads: 1 };
const NAMES = ['a', 'b', 'c'];
const TOKENS = 48;
/** Bans the model's two end tokens, so that every stream is still running when it is interrupted. */
const NO_END = { 0: -100, 2: -100 };

type Request = Omit<OpenAI.ChatCompletionCreateParams, 'model' | 'stream'> & { readonly deterministic?: boolean };

const asking = (content: string, fields: Partial<Request>): Request => ({ messages: [{ role: 'user', content }], ...fields });
/** Without `deterministic`, rounding depends on what is cached and on how it was batched, and may decide a near tie. */
const REQUESTS = {
  greedy: asking('Describe the city of Paris in detail.', { temperature: 0, deterministic: true }),
  sampled: asking('Write a long story about a lighthouse.', { seed: 7, deterministic: true }),
  // The vocabulary spells these characters with several tokens each.
  japanese: asking('Repeat this ten times: 猫と犬が庭で遊んでいます。', { temperature: 0, deterministic: true }),
};
const KINDS = ['greedy', 'sampled', 'japanese'] as const;

interface Reply {
  readonly text: string;
  readonly tokens: number;
  readonly receipt: () => Promise<AnswerReceipt>;
}

let grid: Grid;
const whole = { greedy: '', sampled: '', japanese: '' };

/** @param interrupt runs once, after the third piece of text */
async function chat(request: Request, interrupt?: () => unknown): Promise<Reply> {
  const client = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: grid.adminKey, maxRetries: 0 });
  const { data, response } = await client.chat.completions
    .create({ ...request, model: 'smol', max_tokens: TOKENS, logit_bias: NO_END, stream: true, stream_options: { include_usage: true } })
    .withResponse();
  const pieces: string[] = [];
  let tokens = 0;
  for await (const { choices, usage } of data) {
    tokens = usage?.completion_tokens ?? tokens;
    const piece = choices[0]?.delta.content;
    if (piece && pieces.push(piece) === 3) await interrupt?.();
  }
  const path = `/api/receipts/${response.headers.get('x-corpgrid-receipt')}`;
  return { text: pieces.join(''), tokens, receipt: () => grid.client.get(path) as Promise<AnswerReceipt> };
}

/** Streams from a single replica, whose agent is killed after a few tokens and started again afterwards. */
async function moved(request: Request): Promise<Reply> {
  const agent = grid.agents.findLast(({ name }) => name === 'a') ?? expect.unreachable();
  await mustRun(grid, 'models', 'unload', 'smol');
  await mustRun(grid, 'models', 'load', 'smol', '--device', agent.device, '--wait');
  const reply = await chat(request, () => agent.kill());
  await expect.poll(async () => (await reply.receipt()).statement.tokensFrom).toBeGreaterThan(0);
  await grid.startAgent('a', AGENT);
  await untilServing(grid, 'smol', NAMES);
  return reply;
}

beforeAll(async () => {
  const file = await hubModel(SMOL, 'Q8_0');
  grid = await startGrid();
  await Promise.all(NAMES.map((name) => grid.startAgent(name, AGENT)));
  await mustRun(grid, 'models', 'pull', '--no-trial', file, '--name', 'smol', '--context', '512');
  await untilServing(grid, 'smol', NAMES);
  for (const kind of KINDS) whole[kind] = (await chat(REQUESTS[kind])).text;
});
afterAll(() => endWithoutLeak(grid));

describe('the whole model', () => {
  it('writes sensible text', () => {
    expect(whole.greedy).toMatch(/Paris/);
    expect(whole.sampled).toMatch(/\b(the|a)\b/);
    expect(whole.japanese).toContain('猫');
  });

  it.each(KINDS)('continues a %s stream on another machine with the same text', async (kind) => {
    expect(await moved(REQUESTS[kind])).toMatchObject({ text: whole[kind], tokens: TOKENS });
  });
});

describe('the model split over three agents', () => {
  beforeAll(async () => {
    await mustRun(grid, 'models', 'unload', 'smol');
    await mustRun(grid, 'models', 'load', 'smol', '--split', '3');
  });

  it('gives the text of the whole model, also in concurrent streams', async () => {
    const replies = await Promise.all(KINDS.map((kind) => chat(REQUESTS[kind])));
    expect(replies.map(({ text }) => text)).toEqual(KINDS.map((kind) => whole[kind]));
    for (const { receipt } of replies) await expect.poll(async () => (await receipt()).statement.stages).toHaveLength(3);
  });

  it.each([
    ['first stage', 0],
    ['head', 2],
  ])('continues a stream with the same text when the engine of its %s is killed', async (_name, at) => {
    const agent = agentOf(grid, (await stagesOf(grid, 'smol'))[at]);
    const engine = enginePidOf(agent);
    expect(await chat(REQUESTS.sampled, () => process.kill(engine, 'SIGKILL'))).toMatchObject({ text: whole.sampled, tokens: TOKENS });
    expect(enginePidOf(agent)).not.toBe(engine);
  });
});
