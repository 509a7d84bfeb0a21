import { readFile, stat } from 'node:fs/promises';

import type { UncheckedResult } from '#agent/drivers/complete-output.ts';
import type { PreparedAttempt, DriverSetup } from '#agent/drivers/driver.ts';
import { grantedAccess, grantedName, type MachineGpus } from '#agent/sandbox/gpu-access.ts';
import { type KernelLaunch, namedBufferBytes } from '#contract/jobs/kernels/gpu-kernel.ts';
import { backendOf, type KernelLanguage } from '#contract/jobs/kernels/kernel-sources.ts';
import { MIB } from '#contract/primitives.ts';

import { KernelError } from './child/kernel-error.ts';
import type { KernelEvent } from './child/protocol.ts';
import { failureOf } from './child/verdict.ts';
import { openKernelCheckpoints } from './kernel-checkpoints.ts';
import { runKernelProcess } from './kernel-process.ts';
import { kernelProgramOf } from './kernel-program.ts';

export interface KernelSetup extends DriverSetup {
  readonly gpus: MachineGpus;
}

type KernelAttempt = PreparedAttempt & { readonly kernel: KernelLaunch };

/** Runs one attempt with the module's source in this language, on the first GPU that the attempt was granted. */
export async function runKernel(setup: KernelSetup, language: KernelLanguage, request: KernelAttempt): Promise<UncheckedResult> {
  try {
    return await run(setup, language, request);
  } catch (error) {
    if (error instanceof KernelError) return failureOf(error);
    throw error;
  }
}

async function run(setup: KernelSetup, language: KernelLanguage, request: KernelAttempt): Promise<UncheckedResult> {
  const { kernel: launch, args, inputPath, outputPath, limits, signal, started } = request;
  const { steps, outputBytes, buffers = [] } = launch;
  const [grant] = request.gpus ?? [];
  const inputBytes = (await stat(inputPath)).size;
  const bufferBytes = inputBytes + outputBytes + namedBufferBytes(launch);
  if (grant !== undefined) checkReservation(launch, bufferBytes, grant.memoryMiB);
  const program = kernelProgramOf({ module: await readFile(request.modulePath), launch, language, args, inputBytes });
  const checkpoints = request.checkpoints && (await openKernelCheckpoints(request.checkpoints, launch));
  const log = (line: string): void => request.log?.('stderr', Buffer.from(`${line}\n`));

  function onEvent(event: KernelEvent): void {
    if ('log' in event) log(event.log);
    // The attempt's reporter reads progress from stderr, as for every other kind of job.
    if ('progress' in event) log(`progress ${event.progress}/${steps}`);
    const problem = 'checkpoint' in event ? checkpoints?.take(event.checkpoint) : null;
    if (typeof problem === 'string') log(`a checkpoint was not kept: ${problem}`);
  }

  const gpuName = grantedName(setup.gpus, grant);
  try {
    return await runKernelProcess(setup, {
      backend: backendOf(language),
      gpus: grantedAccess(setup.gpus, grant && [grant]),
      task: { gpuName, program, steps, inputPath, outputPath, outputBytes, buffers, checkpoints: checkpoints?.task },
      bufferBytes,
      limits,
      signal,
      ...(started && { started }),
      explain: request.explain,
      onEvent,
      onSpawn: request.checkpoints?.started,
    });
  } finally {
    await checkpoints?.close();
  }
}

/**
 * Refuses a launch whose buffers exceed the reserved GPU memory. A WGSL kernel without named buffers is exempt, because the release of data
 * format 1 let it use more than it reserved.
 */
function checkReservation({ buffers, languages }: KernelLaunch, bufferBytes: number, reservedMiB: number): void {
  if (bufferBytes <= reservedMiB * MIB || (buffers === undefined && languages === undefined)) return;
  const sizes = `the input and the buffers take ${Math.ceil(bufferBytes / MIB)} MiB, and ${reservedMiB} MiB of GPU memory are reserved`;
  throw new KernelError('KERNEL_MEMORY', `${sizes}: raise resources.gpu.vramMiB`);
}
