import type { GpuGrant, RunCommand } from '#contract/agent/agent-link.ts';
import { fenceText, type Fence } from '#contract/primitives.ts';

export interface GrantedGpus {
  readonly fence: Fence;
  readonly gpus: readonly GpuGrant[];
}

/** Leases that occupy a slot in placement, but whose command the job has not sent yet. */
export class AwaitedCommands {
  readonly #leases = new Map<string, { readonly job: string; readonly fence: Fence }>();
  readonly #gpus = new Map<string, readonly GpuGrant[]>();

  add(job: string, fences: readonly Fence[], grants: readonly GrantedGpus[] = []): void {
    for (const fence of fences) this.#leases.set(fenceText(fence), { job, fence });
    for (const { fence, gpus } of grants) this.#gpus.set(fenceText(fence), gpus);
  }

  /** The commands, each with the GPUs that placement reserved for its lease. */
  withGpus(commands: readonly RunCommand[]): readonly RunCommand[] {
    if (this.#gpus.size === 0) return commands;
    return commands.map((command) => {
      const gpus = this.#gpus.get(fenceText(command.fence));
      return gpus === undefined ? command : { ...command, gpus: [...gpus] };
    });
  }

  has(fence: Fence): boolean {
    return this.#leases.has(fenceText(fence));
  }

  /** Stops waiting for this lease's command. Returns false if it was not awaited. */
  take(fence: Fence): boolean {
    const key = fenceText(fence);
    this.#gpus.delete(key);
    return this.#leases.delete(key);
  }

  /** Stops waiting for the commands of these leases, and returns those that were still awaited. */
  giveUp(fences: readonly Fence[]): readonly Fence[] {
    return fences.filter((fence) => this.take(fence));
  }

  ofJob(job: string): readonly Fence[] {
    const fences: Fence[] = [];
    for (const lease of this.#leases.values()) if (lease.job === job) fences.push(lease.fence);
    return fences;
  }
}
