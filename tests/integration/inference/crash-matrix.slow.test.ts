import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';

import { describe, expect, it } from 'vitest';

import { poolsOf } from '#actors/device/models/memory-pools.ts';
import { ModelMemory } from '#actors/device/models/model-memory.ts';
import { newLedger } from '#actors/services/scheduling/machine-ledger.ts';
import type { EngineProcess } from '#agent/inference/engine.ts';
import { hostEnvironment } from '#agent/inference/host-environment.ts';
import type { ToHost } from '#agent/inference/host-protocol.ts';
import { forkHost } from '#agent/inference/llama-cpp/forked-host.ts';
import { randomFrom } from '#tests/support/gguf/random-weights.ts';
import { pidOf } from '#tests/support/process-list.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { modelOnTrial, type ModelOnTrial } from './model-on-trial.ts';

/** Faults that can hit a model's process during a completion. */
const FAULTS: Readonly<Record<string, { readonly code: string; readonly strike: (engine: EngineProcess) => void }>> = {
  'an error in its worker': {
    code: 'HOST_LOST',
    // No agent sends this, and it crashes the worker.
    strike: (engine) => engine.send({ type: 'generate', id: 'x', request: null, credit: 1 } as unknown as ToHost),
  },
  'an engine that aborts': { code: 'HOST_LOST', strike: (model) => process.kill(pidOf(model), 'SIGABRT') },
  'the out-of-memory killer': { code: 'HOST_LOST', strike: (model) => process.kill(pidOf(model), 'SIGKILL') },
  'a frozen process': { code: 'HOST_SILENT', strike: (model) => process.kill(pidOf(model), 'SIGSTOP') },
};

/** The device's ledger after all the agent's reports about the model. */
function freeAfter({ states }: ModelOnTrial): number | undefined {
  const ledger = new ModelMemory(
    newLedger({ gpus: [] }, { gpuUsedBytes: [] }),
    poolsOf({ gpus: [], memoryBytes: 1_000_000_000 }),
    { load() {}, requestEviction() {}, refuse() {} },
    () => 0,
  );
  ledger.want('tiny', { bytes: 1 });
  for (const [state, bytes] of states) ledger.state('tiny', state, bytes);
  return ledger.free[0];
}

describe('a model hit by', () => {
  for (const [fault, { code, strike }] of Object.entries(FAULTS)) {
    it(`${fault} releases its memory, fails its completions with a retryable error, and serves again`, async () => {
      let engine: EngineProcess | undefined;
      const trial = await modelOnTrial(
        { contextLength: 65_536 },
        {
          contextSize: 65_536,
          limits: { silenceMs: 2_000 },
          engine: (events) => (engine = forkHost(hostEnvironment(process.env), events)),
        },
      );
      const { model, generate } = trial;
      await model.load();
      expect(freeAfter(trial)).toBeLessThan(1_000_000_000);
      const running = [generate('a', { maxTokens: 100_000 }), generate('b', { maxTokens: 100_000 })];
      await Promise.all(running.map((answer) => answer.arrived(10)));
      if (engine !== undefined) strike(engine);
      for (const { ended, ids } of running)
        expect(await ended).toMatchObject({ outcome: 'failed', code, retryable: true, completionTokens: ids.length });
      expect(model.pid).toBeUndefined();
      expect(freeAfter(trial)).toBe(1_000_000_000);
      await model.load();
      expect(await generate('again', { maxTokens: 3 }).ended).toMatchObject({ outcome: 'length' });
    });
  }
});

it('a model that gets no memory for loading fails alone, and loads when memory is available', async () => {
  const trial = await modelOnTrial();
  const { model } = trial;
  const loading = model.load().catch((error: unknown) => error);
  await waitUntil('there is a process', () => model.pid !== undefined);
  // The process may not map a single further byte.
  execFileSync('prlimit', ['--pid', String(model.pid), '--as=1048576']);
  expect(await loading).toMatchObject({ code: 'MODEL_FAILED' });
  expect(freeAfter(trial)).toBe(1_000_000_000);
  await model.load();
});

it('the kernel ends the process of a model before the agent when the machine has no memory left', async () => {
  const { model } = await modelOnTrial();
  await model.load();
  const score = (pid: number | 'self'): number => Number(readFileSync(`/proc/${pid}/oom_score_adj`, 'utf8'));
  expect(score(pidOf(model))).toBeGreaterThan(score('self'));
});

it('a corrupt model file harms only its own process', async () => {
  const trial = await modelOnTrial();
  const { model, modelPath, states } = trial;
  const sound = readFileSync(modelPath);
  const random = randomFrom(11);
  for (let n = 0; n < 8; n++) {
    const bytes = Buffer.from(sound);
    // The header is full of lengths and types; the weights are read as they are.
    const end = n % 2 === 0 ? 20_000 : bytes.length;
    for (let i = 0; i < 8; i++) bytes[Math.floor(random() * end)] = Math.floor(random() * 256);
    writeFileSync(modelPath, bytes);
    const failure = await model.load().then(
      () => undefined,
      (error: unknown) => error,
    );
    if (failure !== undefined) expect(failure).toMatchObject({ code: 'MODEL_FAILED' });
    else await model.unload();
    expect(states.at(-1)?.[0]).toBe(failure === undefined ? 'unloaded' : 'failed');
    expect(freeAfter(trial)).toBe(1_000_000_000);
  }
});
