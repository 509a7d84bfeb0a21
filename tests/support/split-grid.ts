import { setTimeout } from 'node:timers/promises';

import OpenAI from 'openai';

import type { ModelFit } from '#contract/inference/model-fit.ts';
import type { ModelReport } from '#contract/inference/models.ts';
import type { StageReport } from '#contract/inference/split-plan.ts';

import type { AgentProcess, Grid } from './grid.ts';
import { childrenOf } from './process-list.ts';

/** Helpers for a real grid with a split model. */

/** Runs a command of the CLI. @throws with its output if it fails */
export async function mustRun(grid: Grid, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await grid.corpgrid(...args);
  if (code !== 0) throw new Error(`corpgrid ${args.join(' ')} ended with ${code}:\n${stderr}`);
  return stdout;
}

export async function stagesOf(grid: Grid, model: string): Promise<readonly StageReport[]> {
  const { replicas } = (await grid.client.get(`/api/models/${model}/settings`)) as ModelReport;
  return replicas.find(({ stages }) => stages !== undefined)?.stages ?? [];
}

/** Waits until the agents are connected: an agent reports that it runs before that. */
export async function untilServing(grid: Grid, model: string, names: readonly string[]): Promise<void> {
  for (let tries = 0; tries < 600; tries++) {
    const { devices } = (await grid.client.get(`/api/models/${model}/fit`)) as ModelFit;
    if (names.every((name) => devices.some((device) => device.name === name))) return;
    await setTimeout(100);
  }
  throw new Error(`not all of ${names.join(', ')} have connected`);
}

export function agentOf(grid: Grid, stage: StageReport | undefined): AgentProcess {
  const agent = grid.agents.findLast(({ device }) => device === stage?.device);
  if (agent === undefined) throw new Error('no agent of this grid has the stage');
  return agent;
}

/** The engine of an agent that runs one model and no jobs: the last process below its sandbox. */
export function enginePidOf({ pid }: AgentProcess): number {
  let engine = pid;
  for (let child = childrenOf(engine).at(-1); child !== undefined; child = childrenOf(engine).at(-1)) engine = child;
  if (engine === pid) throw new Error('the agent runs no engine');
  return engine;
}

export interface Streamed {
  readonly text: string;
  readonly tokens: number;
  /** Empty unless `logprobs` was set. */
  readonly logprobs: readonly OpenAI.CompletionChoice.Logprobs[];
  /** From the first text to the last. */
  readonly tokensPerSecond: number;
  /** The longest time between two chunks with text. */
  readonly pauseMs: number;
}

export interface StreamOptions {
  /** Further fields of the request. By default it is greedy. */
  readonly fields?: Pick<OpenAI.CompletionCreateParams, 'logprobs' | 'seed' | 'temperature'> & {
    readonly prompt?: number[];
    readonly deterministic?: boolean;
  };
  /** Called for each chunk with text, with their number and the text so far. */
  readonly onChunk?: (chunks: number, text: string) => unknown;
}

export async function streamFrom(grid: Grid, model: string, tokens: number, { fields, onChunk }: StreamOptions = {}): Promise<Streamed> {
  const client = new OpenAI({ baseURL: `${grid.url}/v1`, apiKey: grid.adminKey, maxRetries: 0 });
  const request = { model, prompt: 'Count:\n', max_tokens: tokens, temperature: 0, stream_options: { include_usage: true }, ...fields };
  const result = { text: '', tokens: 0, logprobs: [] as OpenAI.CompletionChoice.Logprobs[], pauseMs: 0 };
  const times: number[] = [];
  for await (const { choices, usage } of await client.completions.create({ ...request, stream: true })) {
    const { text = '', logprobs } = choices[0] ?? {};
    result.tokens = usage?.completion_tokens ?? result.tokens;
    if (logprobs != null) result.logprobs.push(logprobs);
    if (text === '') continue;
    const now = performance.now();
    result.text += text;
    result.pauseMs = Math.max(result.pauseMs, now - (times.at(-1) ?? now));
    times.push(now);
    await onChunk?.(times.length, result.text);
  }
  return { ...result, tokensPerSecond: (1_000 * (result.tokens - 1)) / ((times.at(-1) ?? 0) - (times[0] ?? 0)) };
}
