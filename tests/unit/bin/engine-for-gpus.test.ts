import { beforeEach, expect, it, vi } from 'vitest';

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

// Keeps the command's notes out of the output of the tests.
beforeEach(() => {
  const stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  return () => stderr.mockRestore();
});

it.runIf(isPublished('cuda'))('`engines install` downloads only the engines that the detected GPUs need', async () => {
  expect(await run([], [])).toEqual(['cpu', ['cpu']]);
  expect(await run([gpu('vulkan', true)], ['vulkan'])).toEqual(['cpu', ['cpu']]);
  expect(await run([gpu('cuda')], ['cuda', 'vulkan'])).toEqual(['cuda', ['cpu', 'cuda']]);
  expect(await run([gpu('cuda')], ['vulkan'])).toEqual(['vulkan', ['cpu', 'cuda', 'cuda-12', 'vulkan']]);
  expect(await run([{ ...gpu('cuda'), driver: '535.10' }], ['vulkan'])).toEqual(['vulkan', ['cpu', 'vulkan']]);
  expect(await run([gpu('metal')], ['metal'])).toEqual(['cpu', ['cpu']]);
  await expect(run([gpu('vulkan')], [])).rejects.toThrow('no engine runs');
});

it.runIf(isPublished('cuda')).each([
  ['580.95', 8, 'cuda-12'],
  ['580.95', 9, 'cuda-12'],
  ['580.95', 8.9, 'cuda-13'],
  ['590.44', 9, 'cuda-13'],
  ['590.44', 7, 'cuda-12'],
])('with the driver %s, compute capability %s gets %s', async (driver, computeCapability, runtime) => {
  const [, installed] = await run([{ ...gpu('cuda'), driver, computeCapability }], ['vulkan']);
  expect(installed).toEqual(['cpu', 'cuda', runtime, 'vulkan']);
});

it.runIf(isPublished('cuda'))('a machine’s own CUDA toolkit does not count if the engine only lists the GPU with it', async () => {
  const installed = new Set(['cpu', 'cuda']);
  const tryEngine = async () => ({ names: ['GPU'], failure: installed.has('cuda-12') ? undefined : 'unsupported PTX' });
  const hardware = { gpus: [gpu('cuda')], engines: { tryEngine, has: (name: string) => installed.has(name) } };
  expect(await installForGpus(async (name) => void installed.add(name), hardware)).toBe('cuda');
  expect(installed).toContain('cuda-12');
});
