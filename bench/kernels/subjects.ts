import type { Driver } from '#agent/drivers/driver.ts';
import { listKernelBackends } from '#agent/drivers/kernel/backends.ts';
import { messageOf } from '#agent/drivers/kernel/child/kernel-error.ts';
import type { KernelSetup } from '#agent/drivers/kernel/run-kernel.ts';
import { findSandbox } from '#agent/sandbox/find-sandbox.ts';
import { gpuAccess } from '#agent/sandbox/gpu-access.ts';
import type { KernelBackend, KernelLanguage } from '#contract/jobs/kernels/kernel-sources.ts';
import { realHost } from '#runtime/host.ts';
import { buildCudaDouble, buildMetalDouble } from '#tests/support/gpu-doubles/build.ts';
import { driverAt, metalPlace } from '#tests/support/gpu-doubles/places.ts';
import { hasSoftwareGpu, SOFTWARE_GPU } from '#tests/support/software-gpu.ts';

/** What the kernels benchmark measures: each back end of the machine, and a substitute that computes on the CPU for each missing one. */

export interface Subject {
  /** Starts the names of its figures. That of a substitute differs from its back end's. */
  readonly name: string;
  readonly language: KernelLanguage;
  readonly driver: Pick<Driver, 'run'>;
  /** With these variables a process outside the sandbox loads the same GPU driver. */
  readonly environment: Readonly<Record<string, string>>;
  readonly folder: string;
}

interface Substitute {
  readonly name: string;
  /** Rejects if it is not available. */
  open(machine: KernelSetup, folder: string): Promise<KernelSetup>;
}

const SUBSTITUTES: Readonly<Record<KernelBackend, Substitute>> = {
  webgpu: {
    name: 'webgpuSoftware',
    async open(machine) {
      if (!hasSoftwareGpu) throw new Error('it needs WebGPU and Debian’s chromium');
      return { ...machine, gpus: gpuAccess(SOFTWARE_GPU) };
    },
  },
  cuda: {
    name: 'cudaDouble',
    async open(machine, folder) {
      await buildCudaDouble(folder);
      const gpus = gpuAccess({ LD_LIBRARY_PATH: folder });
      // The double's first GPU is too small for the copies.
      return { ...machine, gpus: { ...gpus, environment: { ...gpus.environment, CUDA_VISIBLE_DEVICES: 'GPU-bbbb' } } };
    },
  },
  metal: { name: 'metalDouble', open: async ({ sandbox }, folder) => metalPlace(sandbox, await buildMetalDouble(folder)) },
};

export async function findSubjects(folder: string, note: (text: string) => void): Promise<Subject[]> {
  const machine = { host: realHost(), sandbox: (await findSandbox()).sandbox, gpus: gpuAccess() };
  const subjects: Subject[] = [];
  for (const report of await listKernelBackends({ ...machine, trialFolder: folder })) {
    const [language = 'wgsl'] = report.languages;
    const add = (name: string, place: KernelSetup): void =>
      void subjects.push({ name, language, driver: driverAt(place, language), environment: place.gpus.environment, folder });
    note(`${report.backend}: ${'missing' in report ? report.missing : report.devices.join(', ')}`);
    if (!('missing' in report)) {
      add(report.backend, machine);
      continue;
    }
    const substitute = SUBSTITUTES[report.backend];
    try {
      add(substitute.name, await substitute.open(machine, folder));
      note(`${substitute.name} is used instead: it computes on the CPU, and shows only CorpGrid’s own overhead`);
    } catch (error) {
      note(`${substitute.name} is not available: ${messageOf(error).replaceAll('\n', ' ').slice(-200)}`);
    }
  }
  return subjects;
}
