import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { completeOutput } from '#agent/drivers/complete-output.ts';
import type { DriverContext } from '#agent/drivers/driver.ts';
import { installCommand } from '#agent/engines/engines.ts';
import { backendOf, type KernelBackend, KernelLanguage } from '#contract/jobs/kernels/kernel-sources.ts';
import { messageOf } from '#runtime/errors.ts';

import type { FailedVerdict } from './child/verdict.ts';
import { runKernelProcess, WEBGPU } from './kernel-process.ts';
import { KNOWN_ARGS, KNOWN_INPUT, KNOWN_LAUNCH, KNOWN_OUTPUT, KNOWN_SOURCES } from './known-kernel.ts';
import { runKernel } from './run-kernel.ts';

/** Which kernel back ends work on this machine, for the agent's start and for `corpgrid doctor`. */

const BACKENDS: readonly KernelBackend[] = ['webgpu', 'cuda', 'metal'];
const LIMITS = { memoryMiB: 256, timeoutSeconds: 30, outputMiB: 1 };
const GPUS_OFF = 'jobs may not use the GPUs of this machine';

/** `isFault`: the back end is installed and does not work. */
type Missing = { readonly missing: string; readonly isFault: boolean };
type Devices = { readonly devices: readonly string[] } | Missing;

export type BackendReport = Devices & { readonly backend: KernelBackend; readonly languages: readonly KernelLanguage[] };

/** Why the back end cannot work here, as far as that is known without starting it; otherwise null. */
export function knownProblem({ gpus, sandbox }: DriverContext, backend: KernelBackend): string | null {
  if (gpus === null) return GPUS_OFF;
  if (backend === 'webgpu') return existsSync(WEBGPU) ? null : `WebGPU is not installed; \`${installCommand('webgpu')}\` installs it`;
  if (backend === 'metal' && process.platform !== 'darwin') return 'Metal needs macOS';
  if (backend === 'cuda' && process.platform === 'darwin') return 'macOS has no CUDA driver';
  return sandbox.grade === 'weak' ? 'CUDA and Metal kernels need the operating system’s sandbox, which this machine lacks' : null;
}

/**
 * Lists each back end with the devices that it finds in the sandbox, or the reason why it is missing. No job's code runs, so it does not
 * depend on `context.nativeKernels`. Never rejects.
 */
export function listKernelBackends(context: DriverContext): Promise<BackendReport[]> {
  return Promise.all(
    BACKENDS.map(async (backend) => ({
      backend,
      languages: KernelLanguage.options.filter((language) => backendOf(language) === backend),
      ...(await findDevices(context, backend).catch((error: unknown) => ({ missing: messageOf(error), isFault: true }))),
    })),
  );
}

async function findDevices(context: DriverContext, backend: KernelBackend): Promise<Devices> {
  const { gpus } = context;
  const obstacle = knownProblem(context, backend);
  if (gpus === null || obstacle !== null) return { missing: obstacle ?? GPUS_OFF, isFault: false };
  let devices: readonly string[] = [];
  const result = await runKernelProcess(context, {
    backend,
    gpus,
    limits: LIMITS,
    signal: new AbortController().signal,
    onEvent: (event) => void ('devices' in event && (devices = event.devices)),
  });
  if (!result.ok) return missingOf(result);
  return devices.length > 0 ? { devices } : { missing: 'this back end finds no GPU', isFault: true };
}

function missingOf({ reason, notInstalled }: Pick<FailedVerdict, 'reason' | 'notInstalled'>): Missing {
  return { missing: reason.replace(/^KERNEL_UNAVAILABLE: /, ''), isFault: notInstalled !== true };
}

/**
 * Runs a small kernel of this language in the sandbox, as a job would run, and compares its output with the known result. Returns the
 * cause of a failure, or null.
 *
 * @param gpu the index of a GPU in `context.gpus`; left out: the back end's first choice
 */
export async function runKnownKernel(context: DriverContext, language: KernelLanguage, gpu?: number): Promise<Missing | null> {
  const { gpus } = context;
  const obstacle = knownProblem(context, backendOf(language));
  if (gpus === null || obstacle !== null) return { missing: obstacle ?? GPUS_OFF, isFault: false };
  const folder = await mkdtemp(path.join(context.trialFolder, 'kernel-'));
  try {
    const request = {
      modulePath: path.join(folder, 'module'),
      inputPath: path.join(folder, 'input'),
      outputPath: path.join(folder, 'output'),
      args: KNOWN_ARGS,
      kernel: { ...KNOWN_LAUNCH, languages: [language] },
      gpus: gpu === undefined ? undefined : [{ index: gpu, memoryMiB: 1 }],
      limits: LIMITS,
      signal: new AbortController().signal,
    };
    await writeFile(request.modulePath, KNOWN_SOURCES[language]);
    await writeFile(request.inputPath, Uint32Array.from(KNOWN_INPUT));
    const result = await completeOutput(request, () => runKernel({ ...context, gpus }, language, request));
    if (!result.ok) return missingOf(result);
    const actual = new Uint32Array(new Uint8Array(await readFile(request.outputPath)).buffer).join();
    const expected = KNOWN_OUTPUT.join();
    return actual === expected ? null : { missing: `its GPU computes wrongly: ${actual} instead of ${expected}`, isFault: true };
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}
