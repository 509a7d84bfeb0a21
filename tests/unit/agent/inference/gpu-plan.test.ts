import { readFileSync } from 'node:fs';

import { gpuBytesOf, poolsOf } from '#actors/device/models/memory-pools.ts';
import { describe, expect, it } from 'vitest';

import { gpuCapabilities, type GpuPlan, type GpuSelection, planGpus } from '#agent/inference/gpu-plan.ts';
import type { EngineTrial, SeenGpus } from '#agent/inference/gpu-plan.ts';
import { parseLlamaDevices } from '#agent/inference/llama-cpp/engine-trial.ts';
import type { FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';
import { findNvidiaGpus } from '#agent/telemetry/gpus/nvidia-smi.ts';
import type { ModelEngine } from '#contract/jobs/requirements.ts';

const card = (pci: string, backend: FoundGpu['backend'] = 'cuda', memoryBytes = 100): FoundGpu => ({
  name: `card ${pci}`, backend, memoryBytes, integrated: false, driver: '1', uuid: `GPU-${pci}`, pci,
}); // prettier-ignore
const screen = { ...card('00', 'vulkan', 0), integrated: true };

interface Setting {
  readonly selection?: GpuSelection;
  readonly environment?: Record<string, string>;
  /** How many equal GPUs each engine sees, or its GPUs by the values that select them. */
  readonly engines?: Partial<Record<ModelEngine, number | Record<string, SeenGpus>>>;
}

async function plan(found: readonly FoundGpu[], { selection = 'auto', environment = {}, engines = {} }: Setting): Promise<GpuPlan> {
  const tryEngine = async (engine: ModelEngine, visible: Record<string, string> = {}): Promise<EngineTrial> => {
    const seen = engines[engine];
    if (seen === undefined) return { reason: `no ${engine}`, fix: 'install it' };
    if (typeof seen === 'number') return { names: Array.from({ length: Object.keys(visible).length > 0 ? 1 : seen }, () => 'llvmpipe') };
    const [selector] = Object.values(visible);
    if (selector === undefined) return { names: Object.values(seen).flatMap(({ names }) => names.filter((name) => name !== 'llvmpipe')) };
    return seen[selector] ?? { reason: 'invalid index' };
  };
  return planGpus(found, { selection, environment, tryEngine });
}

describe('the engine of a GPU', () => {
  it('is CUDA where it loads, and Vulkan otherwise', async () => {
    const cards = [card('01'), card('02'), card('03', 'vulkan')];
    expect((await plan(cards, { engines: { cuda: 2, vulkan: 3 } })).uses).toEqual(['cuda', 'cuda', 'vulkan']);
    expect((await plan(cards, { engines: { vulkan: 3 } })).uses).toEqual(['vulkan', 'vulkan', 'vulkan']);
  });

  it('is none if none is installed, and the capabilities give the reason and the fix', async () => {
    const cards = [card('01')];
    const none = await plan(cards, {});
    expect(none.deviceFor([])).toEqual({ engine: false, gpus: [], visible: {} });
    expect(gpuCapabilities(none, 500)).toEqual([
      { name: 'card 01', backend: 'cuda', memoryBytes: 100, driver: '1', uuid: 'GPU-01', unused: 'no cuda; no vulkan; install it' },
    ]);
  });

  it('does not decide whether jobs get the GPU: the selection of its owner does', async () => {
    const withheld = async (cards: FoundGpu[], setting: Setting) =>
      gpuCapabilities(await plan(cards, setting), 500).map((gpu) => gpu.withheld === true);
    const cards = [card('01'), card('02'), screen];
    expect(await withheld(cards, {})).toEqual([false, false, true]);
    expect(await withheld(cards, { selection: [1, 2] })).toEqual([true, false, false]);
    expect(await withheld(cards, { environment: { CUDA_VISIBLE_DEVICES: '1' } })).toEqual([true, false, true]);
    expect(await withheld([screen], {})).toEqual([false]);
  });

  it('is none for a disabled or hidden GPU, and for an integrated one unless it is selected', async () => {
    const cards = [card('01'), card('02'), screen];
    const engines = { cuda: 2, vulkan: 3 };
    const used = async (setting: Setting) => (await plan(cards, { engines, ...setting })).uses.map((use) => typeof use === 'string');
    expect(await used({})).toEqual([true, true, false]);
    expect(await used({ selection: 'off' })).toEqual([false, false, false]);
    expect(await used({ selection: [1, 2] })).toEqual([false, true, true]);
    expect(await used({ environment: { CUDA_VISIBLE_DEVICES: '1' } })).toEqual([false, true, false]);
    expect(await used({ environment: { CUDA_VISIBLE_DEVICES: 'GPU-01' } })).toEqual([true, false, false]);
  });

  it('shows each model its GPUs and no others', async () => {
    const nvidia = await plan([card('01'), card('02')], { engines: { cuda: 2 } });
    expect(nvidia.deviceFor([1])).toEqual({ engine: 'cuda', gpus: [1], visible: { CUDA_VISIBLE_DEVICES: 'GPU-02' } });
    // By Vulkan's own order: that of the PCI addresses, with integrated ones last.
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

  it('runs models in main memory if the GPU has unified memory', async () => {
    const found = [card('01', 'metal', 0)];
    const mac = await plan(found, { engines: { metal: 1 } });
    expect(mac.deviceFor([])).toEqual({ engine: 'metal', gpus: [0], visible: {} });
    expect(gpuCapabilities(mac, 500)).toMatchObject([{ memoryBytes: 500, unified: true, engine: 'metal' }]);
  });
});

describe('the kind and the size of a GPU come from its engine:', () => {
  const GIB = 1024 ** 3;
  const found = (name: string, pci: string | null, gib: number, more: Partial<FoundGpu> = {}): FoundGpu => ({
    ...card('', 'vulkan', gib * GIB),
    name,
    pci,
    ...more,
  });
  const seen = (name: string, gib: number, integrated = false): SeenGpus => ({ names: [name], memoryBytes: gib * GIB, integrated });
  const advertised = (planned: GpuPlan) =>
    gpuCapabilities(planned, 512 * GIB).map(({ memoryBytes, engine }) => [memoryBytes / GIB, engine]);

  it.each([found('AMD Radeon RX 7900 XTX', null, 24), found('NVIDIA GeForce RTX 4070', '0000:01:00.0', 12, { backend: 'cuda' })])(
    'on Windows, $name is used beside an integrated GPU and a removed card',
    async (gpu) => {
      const gpus = [gpu, found('Intel(R) UHD Graphics 770', null, 0, { integrated: true }), found('AMD Radeon RX 580', null, 8)];
      const planned = await plan(gpus, { engines: { vulkan: { 0: seen('Intel(R) UHD Graphics 770', 16, true), 1: seen(gpu.name, 11) } } });
      expect(planned.uses.map((use) => use === 'vulkan')).toEqual([true, false, false]);
      expect(planned.deviceFor([0]).visible).toEqual({ GGML_VK_VISIBLE_DEVICES: '1' });
    },
  );

  it('an Arc card has the size that Vulkan reports, and without an engine not the machine’s memory', async () => {
    const gpus = [
      found('Intel Alder Lake-S GT1', '0000:00:02.0', 0, { integrated: true }),
      found('Intel Battlemage G21', '0000:03:00.0', 0, { isSizeUnknown: true }),
    ];
    const vulkan = { 0: seen('Intel(R) Arc(tm) B580 Graphics (BMG G21)', 12), 1: seen('Intel(R) UHD Graphics 770 (ADL-S GT1)', 16, true) };
    expect(advertised(await plan(gpus, { engines: { vulkan } }))[1]).toEqual([12, 'vulkan']);
    expect(advertised(await plan(gpus, {}))[1]).toEqual([0, undefined]);
  });

  it.each(['0000:02:00.0', '0000:7a:00.0'])('an APU at %s that reserves 2 GiB is no card', async (pci) => {
    const gpus = [found('AMD Raphael', pci, 2), found('AMD Navi 31', '0000:03:00.0', 24)];
    const vulkan = {
      0: seen('llvmpipe', 1),
      1: seen('AMD Radeon RX 7900 XTX (RADV NAVI31)', 24),
      2: seen('AMD Radeon Graphics (RADV RAPHAEL_MENDOCINO)', 33, true),
    };
    const planned = await plan(gpus, { engines: { vulkan } });
    expect(planned.gpus.map(({ integrated }) => integrated)).toEqual([true, false]);
    expect(planned.uses).toEqual([expect.objectContaining({ fix: 'use it anyway with --gpu 0' }), 'vulkan']);
    expect(planned.deviceFor([1]).visible).toEqual({ GGML_VK_VISIBLE_DEVICES: '1' });
  });

  it('a GPU in MIG mode has the size of the instance that the agent may use', async () => {
    const gpus = [{ ...card('01', 'cuda', 0), isSizeUnknown: true, migInstances: ['MIG-a', 'MIG-b'] }];
    const engines = { cuda: { 'MIG-a': seen('A100 MIG 1g.10gb', 10), 'MIG-b': seen('A100 MIG 2g.20gb', 20) } };
    expect(advertised(await plan(gpus, { engines }))).toEqual([[10, 'cuda']]);
    const named = await plan(gpus, { engines, environment: { CUDA_VISIBLE_DEVICES: 'MIG-b' } });
    expect([advertised(named), named.deviceFor([0]).visible]).toEqual([[[20, 'cuda']], { CUDA_VISIBLE_DEVICES: 'MIG-b' }]);
  });
});

it('reads the GPUs of a llama-server', () => {
  const text = 'Available devices:\n  CUDA0: NVIDIA L4 (22478 MiB, 22311 MiB free)\n  CUDA1: NVIDIA L4 (22478 MiB, 9 MiB free)\n';
  expect(parseLlamaDevices(text, 'cuda')).toEqual({
    names: ['NVIDIA L4', 'NVIDIA L4'],
    freeBytes: 22_320 * 1024 ** 2,
    memoryBytes: 2 * 22_478 * 1024 ** 2,
  });
  expect(parseLlamaDevices(text, 'vulkan').names).toEqual([]);
  const apu = 'ggml_vulkan: 0 = AMD Radeon (radv) | uma: 1 | fp16: 1\r\n  Vulkan0: AMD Radeon (8 MiB, 8 MiB free)\r\n';
  expect(parseLlamaDevices(apu, 'vulkan')).toMatchObject({ names: ['AMD Radeon'], integrated: true });
});

it('locks the same node-llama-cpp for the installed package as for a clone, without GPU binaries', () => {
  const [clone, engine] = ['', 'agent/engines/cpu/'].map((folder) => {
    const { packages } = JSON.parse(readFileSync(new URL(`../../../../${folder}package-lock.json`, import.meta.url), 'utf8'));
    const own = Object.entries(packages as Record<string, { integrity: string }>).filter(([name]) =>
      /node-llama-cpp(\/[^/]+)?$/.test(name),
    );
    return own.map(([name, { integrity }]) => [name, integrity]);
  });
  expect(clone).not.toEqual([]);
  expect(engine).toEqual(clone);
});

it('locks GPU binaries of the engine’s own version', () => {
  const read = (file: string): unknown => JSON.parse(readFileSync(new URL(`../../../../${file}`, import.meta.url), 'utf8'));
  const { version } = read('node_modules/node-llama-cpp/package.json') as { version: string };
  for (const engine of ['cuda', 'vulkan']) {
    const { packages } = read(`agent/engines/${engine}/package-lock.json`) as { packages: Record<string, { version?: string }> };
    const versions = Object.entries(packages).flatMap(([name, { version: pinned }]) => (name === '' ? [] : [pinned]));
    expect(new Set(versions)).toEqual(new Set([version]));
  }
});

it('the memory that NVIDIA’s driver reserves is not granted to models', async () => {
  const cards = await findNvidiaGpus(async () => 'GPU-1, 00000000:01:00.0, RTX 4090, 580.95.05, 24564, 4, 40, [N/A], 20, 24080');
  const gpus = gpuCapabilities(await plan(cards, { engines: { cuda: 1 } }), 0);
  expect(gpuBytesOf(poolsOf({ gpus, memoryBytes: 0 }))).toBe((24_084 - 512) * 1024 ** 2);
});

it('a GPU on which the test kernel fails gets the next engine, and the others keep theirs', async () => {
  const tryEngine = async (engine: ModelEngine, visible: Record<string, string> = {}): Promise<EngineTrial> => {
    const [selector] = Object.values(visible);
    const fails = engine === 'cuda' ? selector !== 'GPU-01' : selector !== '1';
    return { names: selector === undefined ? ['x', 'x', 'x'] : ['x'], failure: fails ? 'unsupported PTX' : undefined };
  };
  const { uses } = await planGpus([card('01'), card('02'), card('03')], { selection: 'auto', environment: {}, tryEngine });
  expect(uses).toEqual(['cuda', 'vulkan', { reason: expect.stringContaining('cuda cannot compute on it: unsupported PTX') }]);
});

it.each([
  ['AMD', { ROCR_VISIBLE_DEVICES: '1' }, true],
  ['AMD', { ROCR_VISIBLE_DEVICES: 'GPU-b' }, true],
  ['AMD', { ROCR_VISIBLE_DEVICES: '0' }, false],
  ['Intel', { ZE_AFFINITY_MASK: '1.0' }, true],
])('of two %s cards, the allocation %j has only the second (the first opens: %s)', async (name, environment, opensFirst) => {
  const cards = ['a', 'b'].map((uuid) => ({ ...card(uuid, 'vulkan'), name, uuid, isAccessible: uuid === 'b' || opensFirst }));
  expect(gpuCapabilities(await plan(cards, { environment }), 500).map(({ withheld }) => withheld)).toEqual([true, undefined]);
});
