import path from 'node:path';

import { completeOutput } from '#agent/drivers/complete-output.ts';
import type { Driver } from '#agent/drivers/driver.ts';
import { type KernelSetup, runKernel } from '#agent/drivers/kernel/run-kernel.ts';
import type { Sandbox } from '#agent/sandbox/sandbox.ts';
import type { KernelLanguage } from '#contract/jobs/kernels/kernel-sources.ts';
import { realHost } from '#runtime/host.ts';

const PRELOAD = path.join(import.meta.dirname, 'metal-preload.ts');

/** Where the real kernel process runs in the given sandbox, with the Metal double in `library`. */
export function metalPlace(sandbox: Sandbox, library: string): KernelSetup {
  return {
    host: realHost(),
    sandbox: { ...sandbox, spawn: (program) => sandbox.spawn({ ...program, reads: [...program.reads, PRELOAD, library] }) },
    gpus: { devices: [], environment: { NODE_OPTIONS: `--import ${JSON.stringify(PRELOAD)}`, METAL_DOUBLE: library } },
  };
}

/** The kernel driver without its choice of a language, which refuses Metal on Linux. */
export function driverAt(place: KernelSetup, language: KernelLanguage): Pick<Driver, 'run'> {
  return {
    run(request) {
      const { kernel } = request;
      if (kernel === undefined) throw new Error('the request has no kernel');
      return completeOutput(request, () => runKernel(place, language, { ...request, kernel }));
    },
  };
}
