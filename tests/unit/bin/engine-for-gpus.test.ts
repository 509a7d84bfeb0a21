import { expect, it } from 'vitest';

import { isPublished } from '#agent/inference/llama-cpp/gpu-packages.ts';
import type { FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';
import { installForGpus } from '#bin/commands/agent/engine-for-gpus.ts';

const gpu = (backend: FoundGpu['backend'], integrated = false) => ({ name: 'GPU', backend, integrated, pci: null }) as FoundGpu;

async function run(gpus: FoundGpu[], loads: string[]): Promise<[string, string[]]> {
  const installed = new Set<string>();
  const tryEngine = async (engine: string) =>
    loads.includes(engine) && installed.has(engine === 'metal' ? 'cpu' : engine) ? { names: ['GPU'] } : { reason: 'no driver' };
  return [
    await installForGpus(async (name) => void installed.add(name), { gpus, engines: { tryEngine, has: (name) => installed.has(name) } }),
    [...installed],
  ];
}

it.runIf(isPublished('cuda'))('`engines install` downloads only the engines that the detected GPUs need', async () => {
  expect(await run([], [])).toEqual(['cpu', ['cpu']]);
  expect(await run([gpu('vulkan', true)], ['vulkan'])).toEqual(['cpu', ['cpu']]);
  expect(await run([gpu('cuda')], ['cuda', 'vulkan'])).toEqual(['cuda', ['cpu', 'cuda']]);
  expect(await run([gpu('cuda')], ['vulkan'])).toEqual(['vulkan', ['cpu', 'cuda', 'cuda-12', 'vulkan']]);
  expect(await run([{ ...gpu('cuda'), driver: '535.10' }], ['vulkan'])).toEqual(['vulkan', ['cpu', 'vulkan']]);
  expect(await run([gpu('metal')], ['metal'])).toEqual(['cpu', ['cpu']]);
  await expect(run([gpu('vulkan')], [])).rejects.toThrow('no engine runs');
});
