import type { GpuAccess } from '#agent/sandbox/sandbox.ts';
import type { RunCommand } from '#contract/agent/agent-link.ts';

import type { Executor, JobExecutor } from './executor.ts';
import { createKernelExecutor } from './kernel/webgpu/kernel-executor.ts';
import { createNativeExecutor } from './process/native-executor.ts';
import type { Place } from './run-confined.ts';
import { createWasmExecutor } from './wasm/wasm-executor.ts';

type Kind = RunCommand['kind'];

export const JOB_KINDS: readonly Kind[] = ['wasm', 'process', 'kernel'];

export interface Taken {
  readonly wanted: readonly Kind[];
  /** Those that kernels run on; null: none do. */
  readonly gpus: GpuAccess | null;
}

/** Runs attempts of each kind that this machine takes, and names them. */
export function createExecutor(place: Place, { wanted, gpus }: Taken): JobExecutor & { readonly kinds: readonly Kind[] } {
  const executors = new Map<Kind, Executor>([['wasm', createWasmExecutor(place.host, place.sandbox)]]);
  if (place.sandbox.takesPrograms) executors.set('process', createNativeExecutor(place.host, place.sandbox));
  if (gpus !== null) executors.set('kernel', createKernelExecutor(place, gpus));
  for (const kind of JOB_KINDS) if (!wanted.includes(kind)) executors.delete(kind);
  return {
    kinds: [...executors.keys()],
    async run({ kind, ...request }) {
      const executor = executors.get(kind);
      if (executor !== undefined) return executor.run(request);
      return { ok: false, reason: `this machine takes no jobs of the kind ${kind}`, machineFailed: true };
    },
  };
}
