import { expect, it, vi } from 'vitest';

import { type EngineTrial, planGpus } from '#agent/inference/gpu-plan.ts';
import { installingTrial } from '#agent/inference/llama-cpp/engine-trial.ts';
import { ModelEngines } from '#agent/models/model-engines.ts';
import type { FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';

const tryEngine = vi.hoisted(() => vi.fn());
vi.mock('#agent/inference/llama-cpp/engine-trial.ts', async (original) => {
  const real = await original<{ installingTrial: typeof installingTrial }>();
  const withoutGpu: typeof installingTrial = (gpus, install, _, signal) =>
    real.installingTrial(gpus, install, { tryEngine, has: () => true }, signal);
  return { ...real, installingTrial: withoutGpu };
});

const WAITER = { signal: new AbortController().signal };
const WORKS: EngineTrial = { names: ['GPU'] };
const SLOW: EngineTrial = { reason: 'it was slow', timedOut: true };

async function startAgent(backend: FoundGpu['backend']) {
  const gpus = [{ name: 'GPU', backend, memoryBytes: backend === 'metal' ? 0 : 100, pci: null, uuid: null } as FoundGpu];
  const plan = await planGpus(gpus, { selection: 'auto', environment: {}, tryEngine: installingTrial(gpus) });
  const engines = new ModelEngines({ plan, selection: 'auto', installs: { need: async () => {}, close: async () => {} } } as never);
  return { plan, engines };
}

it.each(['cuda', 'vulkan', 'metal'] as const)('a first load of a minute does not turn a GPU off: %s', async (backend) => {
  tryEngine.mockImplementation(async (_engine, _visible, { timeout }) => (timeout < 60_000 ? SLOW : WORKS));
  const { plan, engines } = await startAgent(backend);
  expect(plan).toMatchObject({ uses: [backend], isProvisional: true, notes: [expect.stringContaining('tries it again')] });
  expect((await engines.builtIn([0], WAITER)).plan).toMatchObject({ uses: [backend], isProvisional: false });
});

it('a slow trial of a single Vulkan device is not taken for a missing device', async () => {
  tryEngine.mockReset().mockImplementation(async (_engine, visible) => (visible === undefined ? WORKS : SLOW));
  expect((await startAgent('vulkan')).plan).toMatchObject({ uses: ['vulkan'], isProvisional: true });
  expect(tryEngine).toHaveBeenCalledTimes(2);
});

it('after the long limit, loads do not wait for the next trial, which can bring the GPU back', async () => {
  tryEngine.mockResolvedValue(SLOW);
  const { engines } = await startAgent('cuda');
  await engines.builtIn([0], WAITER);
  expect(engines.vitals).toEqual({ gpuUnused: ['it was slow'] });

  const trial = Promise.withResolvers<EngineTrial>();
  tryEngine.mockReset().mockReturnValue(trial.promise);
  await engines.builtIn([], WAITER);
  await engines.builtIn([], WAITER);
  expect(tryEngine).toHaveBeenCalledTimes(1);
  trial.resolve(WORKS);
  await expect.poll(() => engines.vitals).toEqual({ gpuUnused: [null] });
});
