import { areOrphansReaped, NOT_REAPED } from '#agent/sandbox/bubblewrap/orphans.ts';
import type { FoundSandbox } from '#agent/sandbox/find-sandbox.ts';
import { bareProcess, type GpuAccess } from '#agent/sandbox/sandbox.ts';
import type { RunnableKind, SandboxGrade } from '#contract/jobs/requirements.ts';
import type { Log } from '#runtime/observe/log.ts';

import { createExecutor, JOB_KINDS } from './executor-by-kind.ts';
import { gpuAccess, isInstalled, tryKernel } from './kernel/webgpu/kernel-trial.ts';
import type { ExecutorHost, Place } from './run-confined.ts';

export interface ExecutorSearch {
  readonly host: ExecutorHost;
  /** What shuts jobs in here; undefined: this machine runs none. */
  readonly found: FoundSandbox | undefined;
  /** Kinds that it may take; undefined: all that run here. */
  readonly wanted: readonly RunnableKind[] | undefined;
  /** Whether jobs may have the GPUs. */
  readonly gpus: boolean;
  /** For a moment's files. */
  readonly folder: string;
  readonly log: Log;
}

/** What runs jobs on this machine, and of which kinds it takes any. Whoever lends it can read in its log what was found, and why it is no more. */
export async function findExecutor({
  host,
  found,
  wanted = JOB_KINDS,
  gpus,
  folder,
  log,
}: ExecutorSearch): Promise<{ readonly executor: ReturnType<typeof createExecutor>; readonly sandbox: SandboxGrade | undefined }> {
  if (found === undefined) return { executor: createExecutor({ host, sandbox: bareProcess }, { wanted, gpus: null }), sandbox: undefined };
  const { sandbox } = found;
  saySandbox(found, log);
  if (sandbox.grade !== 'weak') void warnOfOrphans(log);
  const place = { host, sandbox };
  const forKernels = gpus && wanted.includes('kernel') && isInstalled() ? await findKernelGpus(place, folder, log) : null;
  return { executor: createExecutor(place, { wanted, gpus: forKernels }), sandbox: sandbox.grade };
}

function saySandbox({ sandbox: { grade }, problem }: FoundSandbox, log: Log): void {
  if (problem === undefined) log.info({ grade }, 'the operating system shuts in what jobs run here');
  else if (grade === 'weak') log.warn({ grade, ...problem }, 'jobs are bound by WebAssembly and Node alone');
  else log.warn({ grade, ...problem }, 'the operating system shuts in what jobs run here, but native programs do not run');
}

/** It takes seconds, and nothing waits for it. */
async function warnOfOrphans(log: Log): Promise<void> {
  const areReaped = await areOrphansReaped({ ref: false }).catch(() => true);
  if (!areReaped) log.warn(NOT_REAPED, 'this container needs an init');
}

/** Null: kernels do not run here. */
async function findKernelGpus(place: Place, folder: string, log: Log): Promise<GpuAccess | null> {
  const gpus = gpuAccess();
  const reason = await tryKernel(place, gpus, folder);
  // Somebody may have brought WebGPU to a folder that machines without a GPU share: nothing is wrong there.
  log.info(reason === null ? {} : { reason }, reason === null ? 'GPU kernels run here' : 'GPU kernels do not run here');
  return reason === null ? gpus : null;
}
