import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import OpenAI from 'openai';

import { MODEL } from '#bench/inference/completions-client.ts';
import { llamaServer } from '#bench/inference/contenders.ts';
import { EMBEDDER } from '#bench/inference/embeddings.ts';
import { treeCpuMs } from '#bench/support/process-usage.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { hubModel, SMOL } from '#tests/support/hub-models.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

export const SPLIT = 'split';
export const ENCODER = 'encoder';
/** The default of an agent, and of llama-server. */
export const SEQUENCES = 4;
const CONTEXT = 4_096;
const AGENTS = ['a', 'b'];
const IDLE = { windowMs: 300, cpuMs: 60 };

export interface Contender {
  readonly api: OpenAI;
  /** Undefined for llama-server. */
  readonly grid?: Grid;
}

export function apiOf(url: string, apiKey: string): OpenAI {
  return new OpenAI({ baseURL: `${url}/v1`, apiKey, maxRetries: 0 });
}

export function programOf(checkout: string): string {
  return path.join(checkout, 'bin', 'corpgrid.ts');
}

/** Only the CLI of the same checkout and the plain client are used, because a coordinator refuses the clients of other versions. */
export async function startPool(stack: AsyncDisposableStack, checkout: string): Promise<Contender> {
  const program = programOf(checkout);
  const smol = await hubModel(SMOL, 'Q8_0');
  const encoder = await hubModel(EMBEDDER, 'Q8_0');
  const grid = stack.adopt(await startGrid({ program }), (started) => started.end());
  async function models(...args: string[]): Promise<void> {
    const env = { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
    const { code, stderr } = await runCorpgrid(['models', ...args], env, undefined, program);
    if (code !== 0) throw new Error(`corpgrid models ${args.join(' ')} ended with ${code} in ${checkout}:\n${stderr}`);
  }
  for (const name of AGENTS) await grid.startAgent(name, { program, slots: 0, threads: 1, sequences: SEQUENCES });
  for (const name of [MODEL, SPLIT]) await models('pull', smol, '--name', name, '--no-trial', '--context', String(CONTEXT));
  await models('pull', encoder, '--name', ENCODER, '--no-trial');
  for (const name of [MODEL, ENCODER]) await loadReplicas(grid, name, grid.agents);
  await models('load', SPLIT, '--split', String(AGENTS.length));
  await grid.plainClient.configureModel(SPLIT, { keepLoaded: true });
  return { api: apiOf(grid.url, grid.adminKey), grid };
}

/** The replicas stay loaded while the other contenders take their turns. */
export async function loadReplicas({ plainClient }: Grid, model: string, agents: readonly { readonly device: string }[]): Promise<void> {
  await plainClient.configureModel(model, { keepLoaded: true, minReplicas: agents.length });
  // The minimum alone would load one replica each second. If an agent is not connected yet, the minimum loads its replica later.
  await Promise.allSettled(agents.map(({ device }) => plainClient.modelAction(model, 'load', { device })));
  const ready = async (): Promise<number> => (await plainClient.model(model)).replicas.filter(({ state }) => state === 'ready').length;
  await waitUntil(`${model} has ${agents.length} replicas`, async () => (await ready()) === agents.length, undefined, 200);
}

/** It has the threads of both agents, and its default cache for evicted prompts. */
export async function startServer(stack: AsyncDisposableStack, program: string): Promise<Contender> {
  const threads = String(AGENTS.length);
  const shape = { contextSize: CONTEXT, sequences: SEQUENCES, cachesPrompts: true };
  const more = ['--threads', threads, '--threads-batch', threads, '--cache-ram', '8192'];
  const server = stack.adopt(await llamaServer(await hubModel(SMOL, 'Q8_0'), program, shape, more), (started) => started.end());
  return { api: apiOf(server.url, server.key) };
}

/** An audit runs after its response, and would slow the next measurement down. */
export async function untilIdle({ grid }: Contender): Promise<void> {
  if (grid === undefined) return;
  const cpuMs = (): number => grid.agents.reduce((sum, { pid }) => sum + treeCpuMs(pid), 0);
  await waitUntil('the agents are idle', async () => {
    const before = cpuMs();
    await sleep(IDLE.windowMs);
    return cpuMs() - before < IDLE.cpuMs;
  });
}
