import { readFileSync } from 'node:fs';

import { describe, expect, it } from 'vitest';

import { gpuCapabilities, type GpuPlan, type GpuWish, planGpus } from '#agent/inference/gpu-plan.ts';
import type { EngineTrial } from '#agent/inference/gpu-plan.ts';
import { parseLlamaDevices } from '#agent/inference/llama-cpp/engine-trial.ts';
import type { FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';
import type { ModelEngine } from '#contract/jobs/requirements.ts';

const card = (pci: string, backend: FoundGpu['backend'] = 'cuda', memoryBytes = 100): FoundGpu => ({
  name: `card ${pci}`, backend, memoryBytes, integrated: false, driver: '1', uuid: `GPU-${pci}`, pci,
}); // prettier-ignore
const screen = { ...card('00', 'vulkan', 0), integrated: true };

interface Setting {
  readonly wish?: GpuWish;
  readonly environment?: Record<string, string>;
  /** How many GPUs each engine sees. */
  readonly engines?: Partial<Record<ModelEngine, number>>;
}

async function plan(found: readonly FoundGpu[], { wish = 'auto', environment = {}, engines = {} }: Setting): Promise<GpuPlan> {
  const tryEngine = async (engine: ModelEngine): Promise<EngineTrial> => {
    const seen = engines[engine];
    return seen === undefined ? { reason: `no ${engine}`, fix: 'bring it' } : { names: Array.from({ length: seen }, String) };
  };
  return planGpus(found, { wish, environment, tryEngine });
}

describe('what computes models on a GPU', () => {
  it('is CUDA where it loads, and Vulkan otherwise', async () => {
    const cards = [card('01'), card('02'), card('03', 'vulkan')];
    expect((await plan(cards, { engines: { cuda: 2, vulkan: 3 } })).uses).toEqual(['cuda', 'cuda', 'vulkan']);
    expect((await plan(cards, { engines: { vulkan: 3 } })).uses).toEqual(['vulkan', 'vulkan', 'vulkan']);
  });

  it('is nothing without an engine, with the reason and the way out in what the grid is told', async () => {
    const cards = [card('01')];
    const none = await plan(cards, {});
    expect(none.deviceFor([])).toEqual({ engine: false, gpus: [], visible: {} });
    expect(gpuCapabilities(cards, none, 500)).toEqual([
      { name: 'card 01', backend: 'cuda', memoryBytes: 100, driver: '1', uuid: 'GPU-01', unused: 'no vulkan; bring it' },
    ]);
  });

  it('is nothing where the owner keeps it, on screens’ GPUs unless he names them, and where it is hidden from the agent', async () => {
    const cards = [card('01'), card('02'), screen];
    const engines = { cuda: 2, vulkan: 3 };
    const used = async (setting: Setting) => (await plan(cards, { engines, ...setting })).uses.map((use) => typeof use === 'string');
    expect(await used({})).toEqual([true, true, false]);
    expect(await used({ wish: 'off' })).toEqual([false, false, false]);
    expect(await used({ wish: [1, 2] })).toEqual([false, true, true]);
    expect(await used({ environment: { CUDA_VISIBLE_DEVICES: '1' } })).toEqual([false, true, false]);
    expect(await used({ environment: { CUDA_VISIBLE_DEVICES: 'GPU-01' } })).toEqual([true, false, false]);
  });

  it('shows each model its GPUs and no others', async () => {
    const nvidia = await plan([card('01'), card('02')], { engines: { cuda: 2 } });
    expect(nvidia.deviceFor([1])).toEqual({ engine: 'cuda', gpus: [1], visible: { CUDA_VISIBLE_DEVICES: 'GPU-02' } });
    // By Vulkan's own order: that of the PCI addresses, with those of processors last.
    const cards = [card('05'), screen, card('03', 'vulkan')];
    const mixed = await plan(cards, { engines: { vulkan: 3 } });
    expect([[0], [2], [0, 2]].map((gpus) => mixed.deviceFor(gpus).visible)).toEqual([
      { GGML_VK_VISIBLE_DEVICES: '1' },
      { GGML_VK_VISIBLE_DEVICES: '0' },
      { GGML_VK_VISIBLE_DEVICES: '1,0' },
    ]);
    const shown = await plan(cards, { engines: { vulkan: 2 }, environment: { GGML_VK_VISIBLE_DEVICES: '4,7' } });
    expect(shown.deviceFor([0]).visible).toEqual({ GGML_VK_VISIBLE_DEVICES: '7' });
  });

  it('is not guessed at when Vulkan sees other GPUs than the system', async () => {
    const { uses } = await plan([card('01', 'vulkan'), card('02', 'vulkan')], { engines: { vulkan: 1 } });
    expect(uses).toEqual(Array.from({ length: 2 }, () => ({ reason: expect.stringContaining('cannot be matched') as string })));
  });

  it('is a GPU that works in the machine’s memory for models that lie there', async () => {
    const found = [card('01', 'metal', 0)];
    const mac = await plan(found, { engines: { metal: 1 } });
    expect(mac.deviceFor([])).toEqual({ engine: 'metal', gpus: [0], visible: {} });
    expect(gpuCapabilities(found, mac, 500)).toMatchObject([{ memoryBytes: 500, unified: true, engine: 'metal' }]);
  });
});

it('reads what a llama-server can compute with', () => {
  const text = 'Available devices:\n  CUDA0: NVIDIA L4 (22478 MiB, 22311 MiB free)\n  CUDA1: NVIDIA L4 (22478 MiB, 9 MiB free)\n';
  expect(parseLlamaDevices(text, 'cuda')).toEqual(['NVIDIA L4', 'NVIDIA L4']);
  expect(parseLlamaDevices(text, 'vulkan')).toEqual([]);
});

it('locks the same node-llama-cpp for the installed package as for a clone, without GPU binaries', () => {
  const [clone, engine] = ['', 'agent/engines/cpu/'].map((folder) => {
    const { packages } = JSON.parse(readFileSync(new URL(`../../../../${folder}package-lock.json`, import.meta.url), 'utf8'));
    const own = Object.entries(packages as Record<string, { integrity: string }>).filter(([name]) => name.includes('node-llama-cpp'));
    return own.map(([name, { integrity }]) => [name, integrity]);
  });
  expect(clone).not.toEqual([]);
  expect(engine).toEqual(clone);
});

it('brings binaries for GPUs of the engine’s own version', () => {
  const read = (file: string): unknown => JSON.parse(readFileSync(new URL(`../../../../${file}`, import.meta.url), 'utf8'));
  const { version } = read('node_modules/node-llama-cpp/package.json') as { version: string };
  for (const engine of ['cuda', 'vulkan']) {
    const { packages } = read(`agent/engines/${engine}/package-lock.json`) as { packages: Record<string, { version?: string }> };
    const versions = Object.entries(packages).flatMap(([name, { version: pinned }]) => (name === '' ? [] : [pinned]));
    expect(new Set(versions)).toEqual(new Set([version]));
  }
});
