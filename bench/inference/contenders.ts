import { type ChildProcess, spawn } from 'node:child_process';
import { randomInt, randomUUID } from 'node:crypto';
import { existsSync, globSync, realpathSync } from 'node:fs';
import { constants, setPriority } from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import type { InferenceHost } from '#agent/inference/inference-host.ts';
import { freePort } from '#agent/inference/llama-server/free-port.ts';
import type { Findings } from '#bench/benchmark.ts';
import { untilLoaded } from '#bench/failover-stream/failover-stream-fleet.ts';
import { startGrid } from '#tests/support/grid.ts';
import { LLAMA_SERVER } from '#tests/support/llama-server.ts';
import { pidOf } from '#tests/support/process-list.ts';

import { BAN, complete, type Completion, MODEL } from './completions-client.ts';

export const SEQUENCES = 8;
export const CONTEXT = 1_024;
/** One thread for every contender, which is an agent's default on two cores, and least affected by other load. */
const THREADS = 1;
const BATCH = 512;

/** An engine that completes token prompts with the grid's default sampling. */
export interface Contender {
  /** Resolves with the number of generated tokens. */
  generate(completion: Completion): Promise<number>;
  end(): Promise<void>;
}

/** A contender with an OpenAI API. */
export interface Served extends Contender {
  readonly url: string;
  readonly key: string;
}

const SHAPE = { contextSize: CONTEXT, sequences: SEQUENCES };

/** The whole path: a coordinator's gateway, the link, an agent and its inference host, with default receipts and usage records. */
export async function ourGrid(modelPath: string, shape = SHAPE, replicas = 1): Promise<Served> {
  const grid = await startGrid();
  try {
    for (let n = 0; n < replicas; n++) {
      const { device } = await grid.startAgent(`worker-${n}`, { slots: 0, models: [modelPath], threads: THREADS, ...shape });
      await untilLoaded(grid, device, MODEL);
    }
    const { key } = (await grid.client.post('/api/keys', { name: 'bench', tenant: 'bench' })) as { key: string };
    return { url: grid.url, key, generate: (completion) => complete(grid.url, key, completion), end: () => grid.end() };
  } catch (error) {
    await grid.end();
    throw error;
  }
}

/** Loads the host's model. */
export async function hostContender(host: InferenceHost): Promise<Contender> {
  await host.load();
  return {
    generate: ({ prompt, maxTokens, banned }) =>
      new Promise((resolve, reject) => {
        let tokens = 0;
        const draws = { temperature: 1, topP: 1, seed: randomInt(2 ** 32) };
        const sampling = { maxTokens, ...draws, logitBias: banned.map((token) => ({ token, bias: BAN })), stop: [] };
        const handle = host.generate(
          { generation: randomUUID(), request: { prompt: [...prompt], sampling } },
          {
            tokens(_from, ids) {
              tokens += ids.length;
              handle.credit(ids.length);
            },
            ended: (end) => (end.outcome === 'failed' ? reject(new Error(end.reason)) : resolve(tokens)),
          },
        );
      }),
    end: () => host.unload(),
  };
}

/**
 * The llama-server that has the grid's own libraries, or else the missing baseline. Another build would compare matrix kernels:
 * conda-forge's, with MKL, reads prompts much faster and generates much slower.
 */
export function sameEngineServer(): { readonly program: string | undefined } & Pick<Findings, 'absent'> {
  const kernels = LLAMA_SERVER === undefined ? [] : globSync(path.join(path.dirname(LLAMA_SERVER), 'libggml-cpu-*'));
  if (kernels.some((file) => realpathSync(file).includes('@node-llama-cpp'))) return { program: LLAMA_SERVER, absent: {} };
  const fix = 'set CORPGRID_LLAMA_SERVER to a build with the grid’s own libraries, as in docs/internals/testing.md';
  return { program: undefined, absent: { 'llama-server': fix } };
}

/** @throws Error if the program does not exist or does not start */
export async function llamaServer(
  modelPath: string,
  program: string,
  { contextSize, sequences, cachesPrompts } = { ...SHAPE, cachesPrompts: false },
  more: readonly string[] = [],
): Promise<Served & { readonly pid: number }> {
  if (!existsSync(program)) throw new Error(`there is no ${program}`);
  const port = await freePort();
  const options: Readonly<Record<string, string | number>> = {
    '--model': modelPath,
    '--host': '127.0.0.1',
    '--port': port,
    '--ctx-size': contextSize * sequences,
    '--parallel': sequences,
    '--threads': THREADS,
    '--threads-batch': THREADS,
    '--batch-size': BATCH,
    '--ubatch-size': BATCH,
    '--cache-ram': 0,
  };
  const args = [
    ...Object.entries(options).flat().map(String),
    cachesPrompts ? '--cache-prompt' : '--no-cache-prompt',
    '--jinja',
    '--offline',
    '--no-ui',
    ...more,
  ];
  const child = spawn(program, args, { stdio: 'ignore' });
  // The same priority as our inference host. Otherwise other load would slow only ours.
  if (child.pid !== undefined) setPriority(child.pid, constants.priority.PRIORITY_BELOW_NORMAL);
  const url = `http://127.0.0.1:${port}`;
  for (let tries = 0; !(await healthy(url)); tries++) {
    const why = child.exitCode ?? child.signalCode;
    if (why === null && tries < 300) {
      await sleep(200);
      continue;
    }
    if (why === null) await ended(child);
    throw new Error(`llama-server did not start: ${why ?? 'it was silent for a minute'}`);
  }
  return { url, pid: pidOf(child), key: 'none', generate: (completion) => complete(url, 'none', completion), end: () => ended(child) };
}

async function healthy(url: string): Promise<boolean> {
  try {
    return (await fetch(`${url}/health`)).ok;
  } catch {
    return false;
  }
}

function ended(child: ChildProcess): Promise<void> {
  return new Promise((resolve) => {
    child.once('exit', () => resolve());
    child.kill('SIGKILL');
  });
}
