import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { availableParallelism, constants, getPriority } from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

import { describe, expect, it, onTestFinished } from 'vitest';

import type { FromHost } from '#agent/inference/host-protocol.ts';
import { llamaServer } from '#agent/inference/llama-server/llama-server.ts';
import { guardServer } from '#agent/inference/llama-server/server-guard.ts';
import { inspectModelFile } from '#agent/inference/model-file.ts';
import { realHost } from '#runtime/host.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { groupOf, isAlive, pidOf } from '#tests/support/process-list.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** A program that is started as llama-server and never responds, and a model for it. */
async function silentServer(script: string): Promise<[program: string, model: string]> {
  const folder = await temporaryFolder('server');
  const [program, model] = [path.join(folder, 'server'), path.join(folder, 'tiny.gguf')];
  writeFileSync(program, `#!/bin/sh\nexec ${script}\n`, { mode: 0o700 });
  writeTinyLlama(model);
  return [program, model];
}

// Windows cannot start such scripts.
describe.runIf(process.platform !== 'win32')('a llama-server', () => {
  it('ends when its agent is killed', async () => {
    const script = fileURLToPath(new URL('../../../../support/hold-llama-server.ts', import.meta.url));
    const args = await silentServer('sleep 600');
    const agent = spawn(process.execPath, [script, ...args], { stdio: ['ignore', 'pipe', 'inherit'] });
    const [line] = (await once(agent.stdout, 'data')) as [Buffer];
    const server = Number(line.toString());
    onTestFinished(() => {
      if (isAlive(server)) process.kill(server, 'SIGKILL');
    });
    expect(isAlive(server)).toBe(true);
    agent.kill('SIGKILL');
    await waitUntil('the server is gone', () => !isAlive(server), 30_000);
  });

  it('is stopped without crashing the agent if its guard cannot be started', async () => {
    const server = spawn('sleep', ['600'], { stdio: 'ignore' });
    onTestFinished(() => void server.kill('SIGKILL'));
    const { execPath } = process;
    process.execPath = '/no/such/program';
    try {
      guardServer(server, 2 ** 30, () => {});
    } finally {
      process.execPath = execPath;
    }
    expect(await once(server, 'exit')).toEqual([null, 'SIGKILL']);
  });

  it('leaves cores free on a machine that someone may use', async () => {
    const [program, modelPath] = await silentServer('echo "$@"');
    const cores = availableParallelism();
    const threadsOf = async (mayBeUsed: boolean): Promise<string | undefined> => {
      const lines: string[] = [];
      const exit = Promise.withResolvers<string>();
      const engine = llamaServer({ host: realHost(), program, file: await inspectModelFile(modelPath), mayBeUsed })({
        onMessage() {},
        onFault() {},
        onLine: (line) => void lines.push(line),
        onExit: exit.resolve,
      });
      engine.send({ type: 'load', options: { modelPath, contextSize: 64, sequences: 1, threads: cores, gpu: false, overheadBytes: 0 } });
      await exit.promise;
      await waitUntil('it has reported its arguments', () => lines.length > 0);
      return /--threads (\d+)/.exec(lines.join(' '))?.[1];
    };
    expect(await threadsOf(true)).toBe(String(Math.max(1, Math.floor(cores / 2))));
    expect(await threadsOf(false)).toBe(String(cores));
  });

  it('is told the cache type and which layers and experts stay in main memory', async () => {
    const [program, modelPath] = await silentServer('echo "$@"');
    const line = Promise.withResolvers<string>();
    const exit = Promise.withResolvers<string>();
    const start = llamaServer({ host: realHost(), program, file: await inspectModelFile(modelPath), isDedicated: true });
    const engine = start({ onMessage() {}, onFault() {}, onLine: line.resolve, onExit: exit.resolve });
    const offload = { gpuLayers: 31, cpuExpertLayers: 12, gpuBytes: 2 ** 30, cpuBytes: 2 ** 30 };
    engine.send({
      type: 'load',
      options: { modelPath, contextSize: 64, sequences: 1, threads: 1, gpu: 'cuda', kvCache: 'q8_0', offload, overheadBytes: 0 },
    });
    await exit.promise;
    expect(await line.promise).toContain('--n-gpu-layers 31 --n-cpu-moe 12 --cache-type-k q8_0 --cache-type-v q8_0');
  });

  it('runs at the priority of the agent on a dedicated machine', async () => {
    const [program, modelPath] = await silentServer('sleep 1000');
    const exit = Promise.withResolvers<string>();
    const start = llamaServer({ host: realHost(), program, file: await inspectModelFile(modelPath), isDedicated: true });
    const engine = start({ onMessage() {}, onFault() {}, onLine() {}, onExit: exit.resolve });
    engine.send({ type: 'load', options: { modelPath, contextSize: 64, sequences: 1, threads: 1, gpu: false, overheadBytes: 0 } });
    await waitUntil('it runs', () => engine.pid !== undefined);
    const priority = getPriority(engine.pid);
    engine.kill();
    await exit.promise;
    expect(priority).toBe(getPriority());
  });

  it('runs at low priority and with a memory limit', async () => {
    const [program, modelPath] = await silentServer(`'${process.execPath}' -e 'kept = Buffer.alloc(3e8, 1); setInterval(() => {}, 1e6)'`);
    const reported: FromHost[] = [];
    const exit = Promise.withResolvers<string>();
    const engine = llamaServer({ host: realHost(), program, file: await inspectModelFile(modelPath) })({
      onMessage: (message) => void reported.push(message),
      onFault() {},
      onLine() {},
      onExit: exit.resolve,
    });
    engine.send({ type: 'load', options: { modelPath, contextSize: 64, sequences: 1, threads: 1, gpu: false, overheadBytes: 0 } });
    await waitUntil('it runs', () => engine.pid !== undefined);
    expect(getPriority(engine.pid)).toBe(constants.priority.PRIORITY_BELOW_NORMAL);
    // Otherwise Ctrl-C would end it in the middle of its completions.
    expect(groupOf(pidOf(engine))).toBe(engine.pid);
    if (process.platform === 'linux') {
      await waitUntil('it exceeds its memory limit', () => reported.length > 0);
      expect(reported[0]).toMatchObject({ type: 'outgrown' });
    }
    engine.kill();
    await exit.promise;
  });
});
