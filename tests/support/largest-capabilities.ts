import { BUILD_FEATURES } from '#agent/builds/build-driver.ts';
import { kernelFeatures } from '#agent/drivers/kernel/kernel-driver.ts';
import { readCapabilities } from '#agent/capabilities.ts';
import { LAYOUT_FEATURES } from '#contract/environments/built-environment.ts';
import { KernelLanguage } from '#contract/jobs/kernels/kernel-sources.ts';

/** The capabilities of a GPU server on which every driver and every kernel language works. */
export function largestCapabilities() {
  return readCapabilities({
    version: '0.0.0',
    slots: 64,
    kinds: ['wasm', 'process', 'kernel'],
    models: [],
    takesModels: true,
    loadsProjectors: true,
    runsStages: true,
    sequences: 4,
    sandbox: 'strong',
    gpus: [{ name: 'GPU', backend: 'cuda', memoryBytes: 2 ** 35 }],
    driverFeatures: [...Object.values(LAYOUT_FEATURES), ...BUILD_FEATURES, ...kernelFeatures(KernelLanguage.options)],
  });
}
