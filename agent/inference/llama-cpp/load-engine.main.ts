import type { ModelEngine } from '#contract/jobs/requirements.ts';
import { messageOf } from '#runtime/errors.ts';

import { findGpuPackages, missingLibrary } from './gpu-packages.ts';
import { openLlama } from './open-llama.ts';
import { runTestKernel } from './test-kernel.ts';

/**
 * This program loads the native library as the agent does, prints its backend and GPUs or the error as JSON, and runs a test kernel on
 * these GPUs.
 */
const [engine] = process.argv.slice(2) as ModelEngine[];
const answer = (value: object): Promise<unknown> => new Promise((written) => process.stdout.write(`${JSON.stringify(value)}\n`, written));

findGpuPackages();
try {
  const llama = await openLlama({ gpu: engine ?? 'auto' });
  const { total, free, unifiedSize } = await llama.getVramState();
  const memory = { memoryBytes: total, freeBytes: free, integrated: total > 0 && unifiedSize >= total };
  await answer({ gpu: llama.gpu, names: await llama.getGpuDeviceNames(), ...memory });
} catch (error) {
  const missing = engine === undefined ? null : missingLibrary(engine);
  await answer({ gpu: null, reason: missing ?? messageOf(error) });
  process.exit(0);
}
if (engine !== undefined) runTestKernel();
process.exit(0);
