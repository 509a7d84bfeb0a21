import { getLlama } from 'node-llama-cpp';

import type { ModelEngine } from '#contract/jobs/requirements.ts';
import { messageOf } from '#runtime/errors.ts';

import { findGpuPackages, missingLibrary } from './gpu-packages.ts';

/** Loads the native library as the agent does, prints its backend and GPUs or the error as JSON, and exits. */
const [engine] = process.argv.slice(2) as ModelEngine[];
const answer = (value: object): void => void process.stdout.write(JSON.stringify(value), () => process.exit(0));

findGpuPackages();
try {
  const llama = await getLlama({ gpu: engine ?? 'auto', build: 'never', skipDownload: true, progressLogs: false });
  const { total, free, unifiedSize } = await llama.getVramState();
  const memory = { memoryBytes: total, freeBytes: free, integrated: total > 0 && unifiedSize >= total };
  answer({ gpu: llama.gpu, names: await llama.getGpuDeviceNames(), ...memory });
} catch (error) {
  const missing = engine === undefined ? null : missingLibrary(engine);
  answer({ gpu: null, reason: missing ?? messageOf(error) });
}
