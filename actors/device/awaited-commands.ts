import { fenceText, type Fence } from '#contract/primitives.ts';

/** Leases whose slots placement has used up and for which no job has sent a command yet. */
export class AwaitedCommands {
  readonly #leases = new Map<string, { readonly job: string; readonly fence: Fence }>();

  add(job: string, fences: readonly Fence[]): void {
    for (const fence of fences) this.#leases.set(fenceText(fence), { job, fence });
  }

  has(fence: Fence): boolean {
    return this.#leases.has(fenceText(fence));
  }

  /** False: it was not awaited, or not any more. */
  came(fence: Fence): boolean {
    return this.#leases.delete(fenceText(fence));
  }

  /** No command comes for these any more; answers those that were still awaited. */
  giveUp(fences: readonly Fence[]): readonly Fence[] {
    return fences.filter((fence) => this.came(fence));
  }

  ofJob(job: string): readonly Fence[] {
    const fences: Fence[] = [];
    for (const lease of this.#leases.values()) if (lease.job === job) fences.push(lease.fence);
    return fences;
  }
}
