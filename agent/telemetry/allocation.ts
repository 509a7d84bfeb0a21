import { availableParallelism } from 'node:os';

import { readKernelFile } from '#runtime/os/processes.ts';

import { GPU_VARIABLES } from './gpus/visible-gpus.ts';

/** What Slurm has allocated to the agent. A cluster need not enforce that; Node itself respects CPU affinity and cgroup v2. */

function amount(environment: NodeJS.ProcessEnv, name: string): number {
  const value = Number(environment[name]);
  return Number.isInteger(value) && value > 0 ? value : Infinity;
}

export function allocatedCores(environment = process.env, read: (file: string) => string = readKernelFile): number {
  // Node misses a container's quota under cgroup v1.
  const [quota = 0, period = 0] = ['quota', 'period'].map((name) => Number(read(`/sys/fs/cgroup/cpu/cpu.cfs_${name}_us`)));
  return Math.min(availableParallelism(), slurmCores(environment), quota > 0 ? Math.max(1, Math.floor(quota / period)) : Infinity);
}

function slurmCores(environment: NodeJS.ProcessEnv): number {
  return Math.min(amount(environment, 'SLURM_CPUS_ON_NODE'), amount(environment, 'SLURM_CPUS_PER_TASK'));
}

/** Infinity outside an allocation, and for `--mem 0`, which is the whole node. */
export function allocatedBytes(environment = process.env): number {
  const perGpu = amount(environment, 'SLURM_MEM_PER_GPU') * amount(environment, 'SLURM_GPUS_ON_NODE');
  const perCore = amount(environment, 'SLURM_MEM_PER_CPU') * slurmCores(environment);
  return Math.min(amount(environment, 'SLURM_MEM_PER_NODE'), perCore, perGpu) * 1024 ** 2;
}

/** Slurm names the GPUs of an allocation in their vendor's variable, but sets nothing for an allocation without any. */
export function isAllocatedNoGpu(environment = process.env): boolean {
  const names = ['SLURM_JOB_GPUS', 'SLURM_STEP_GPUS', ...GPU_VARIABLES];
  return environment['SLURM_JOB_ID'] !== undefined && names.every((name) => !environment[name]);
}

/** The end of the Slurm allocation, in ms since 1970; Infinity if unknown, as before Slurm 23.02. */
export function allocationEnd(environment = process.env): number {
  return amount(environment, 'SLURM_JOB_END_TIME') * 1_000;
}
