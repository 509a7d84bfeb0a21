import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import type { JobScope } from '#contract/pools/job-scope.ts';
import { fenceText, type Fence } from '#contract/primitives.ts';
import type { AttemptMemory } from '#contract/agent/auto-memory.ts';

/** A lease, and the fields of its command that placement decides. */
export interface GrantedLease extends Pick<AttemptSpec, 'fence' | 'job' | 'gpus' | 'slots'> {
  readonly scope: JobScope;
  readonly memory?: AttemptMemory | undefined;
}

/** What the session has learnt about an attempt before its run command arrives. */
interface LeaseFlags {
  /** The attempt is the lease of a worker. */
  readonly isLease?: true;
  /** Placement has already asked for the end of that lease. */
  readonly isRecalled?: true;
}

/** Leases that placement has counted, but whose command the job has not sent yet. */
export class AwaitedCommands {
  readonly #leases = new Map<string, GrantedLease & LeaseFlags>();

  add(grants: readonly GrantedLease[]): void {
    for (const grant of grants) this.#leases.set(fenceText(grant.fence), grant);
  }

  has(fence: Fence): boolean {
    return this.#leases.has(fenceText(fence));
  }

  /** Does nothing if the command is not awaited. */
  mark(fence: Fence, marks: LeaseFlags): void {
    const grant = this.#leases.get(fenceText(fence));
    if (grant !== undefined) this.#leases.set(fenceText(fence), { ...grant, ...marks });
  }

  /** Stops waiting for this lease's command. Returns undefined if it was not awaited. */
  take(fence: Fence): (GrantedLease & LeaseFlags) | undefined {
    const grant = this.#leases.get(fenceText(fence));
    this.#leases.delete(fenceText(fence));
    return grant;
  }

  ofJob(job: string): readonly Fence[] {
    return [...this.#leases.values()].flatMap((grant) => (grant.job === job ? grant.fence : []));
  }
}
