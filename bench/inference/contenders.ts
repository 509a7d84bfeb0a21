import { type ChildProcess, spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { constants, setPriority } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';

import { getLlama, LlamaLogLevel, type Token } from 'node-llama-cpp';

import { createInferenceHost, type InferenceHost } from '#agent/inference/inference-host.ts';
import { freePort } from '#agent/inference/llama-server/free-port.ts';
import { untilLoaded } from '#bench/failover-stream-fleet.ts';
import { realHost } from '#runtime/host.ts';
import { startGrid } from '#tests/support/grid.ts';

import { complete, MODEL } from './completions-client.ts';
import { CONTEXT } from './random-model.ts';

export const SEQUENCES = 8;
/** One thread for every contender, which is least affected by other load. */
const THREADS = 1;
const BATCH = 512;

/** An engine that completes token prompts greedily. */
export interface Contender {
  /** Resolves with the number of generated tokens. */
  generate(prompt: readonly number[], maxTokens: number): Promise<number>;
  end(): Promise<void>;
}

/** A contender with an OpenAI API. */
export interface Served extends Contender {
  readonly url: string;
  readonly key: string;
}

const SHAPE = { contextSize: CONTEXT, sequences: SEQUENCES };

/** The whole path: a coordinator's gateway, the link, an agent and its inference host, with default receipts and usage records. */
export async function ourGrid(modelPath: string, shape = SHAPE): Promise<Served> {
  const grid = await startGrid();
  try {
    const { device } = await grid.startAgent('worker', { slots: 0, models: [modelPath], threads: THREADS, ...shape });
    await untilLoaded(grid, device, MODEL);
    const { key } = (await grid.client.post('/api/keys', { name: 'bench', tenant: 'bench' })) as { key: string };
    return { url: grid.url, key, generate: (prompt, maxTokens) => complete(grid.url, key, prompt, maxTokens), end: () => grid.end() };
  } catch (error) {
    await grid.end();
    throw error;
  }
}

/** The agent's inference host alone, with its process, thread, scheduler and flow control. It computes nothing for receipts. */
export async function ourHost(modelPath: string): Promise<Contender> {
  const host = createInferenceHost({
    host: realHost(), modelPath, name: MODEL, contextSize: CONTEXT, sequences: SEQUENCES, threads: THREADS, log: { info() {}, warn() {} }, onState() {},
  }); // prettier-ignore
  return hostContender(host);
}

/** Loads the host's model. */
export async function hostContender(host: InferenceHost): Promise<Contender> {
  await host.load();
  return {
    generate: (prompt, maxTokens) =>
      new Promise((resolve, reject) => {
        let tokens = 0;
        const sampling = { maxTokens, temperature: 0, topP: 1, seed: 1, stop: [] };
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

/** The library as its documentation shows it, in this process. */
export async function bareLibrary(modelPath: string): Promise<Contender> {
  const llama = await getLlama({ gpu: false, build: 'never', skipDownload: true, progressLogs: false, logLevel: LlamaLogLevel.error });
  const model = await llama.loadModel({ modelPath });
  const context = await model.createContext({ contextSize: CONTEXT, sequences: SEQUENCES, batchSize: BATCH, threads: THREADS });
  return {
    async generate(prompt, maxTokens) {
      const sequence = context.getSequence();
      let tokens = 0;
      try {
        for await (const _token of sequence.evaluate([...prompt] as Token[], { temperature: 0, yieldEogToken: true })) {
          tokens += 1;
          if (tokens >= maxTokens) break;
        }
      } finally {
        await sequence.dispose();
      }
      return tokens;
    },
    end: () => llama.dispose(),
  };
}

/** @throws Error if the program does not exist or does not start */
export async function llamaServer(
  modelPath: string,
  program: string,
  { contextSize, sequences, cachesPrompts } = { ...SHAPE, cachesPrompts: false },
): Promise<Served> {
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
  return { url, key: 'none', generate: (prompt, maxTokens) => complete(url, 'none', prompt, maxTokens), end: () => ended(child) };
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
