import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import type { JobScope } from '#contract/pools/job-scope.ts';
import { fenceText, type Fence } from '#contract/primitives.ts';

/** A lease, and the fields of its command that placement decides. */
export interface Grant extends Pick<AttemptSpec, 'fence' | 'job' | 'gpus' | 'slots'> {
  readonly scope: JobScope;
}

/** Leases that placement has counted, but whose command the job has not sent yet. */
export class AwaitedCommands {
  readonly #leases = new Map<string, Grant>();

  add(grants: readonly Grant[]): void {
    for (const grant of grants) this.#leases.set(fenceText(grant.fence), grant);
  }

  has(fence: Fence): boolean {
    return this.#leases.has(fenceText(fence));
  }

  /** Stops waiting for this lease's command. Returns undefined if it was not awaited. */
  take(fence: Fence): Grant | undefined {
    const grant = this.#leases.get(fenceText(fence));
    this.#leases.delete(fenceText(fence));
    return grant;
  }

  ofJob(job: string): readonly Fence[] {
    return [...this.#leases.values()].flatMap((grant) => (grant.job === job ? grant.fence : []));
  }
}
