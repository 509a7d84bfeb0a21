import type { JobScope } from '#contract/pools/job-scope.ts';
import { type OwnSandbox, ownSandboxBar } from '#contract/pools/own-sandbox.ts';
import { haveSamePools, mayHave, type Membership, type WorkScope } from '#contract/pools/pool-rules.ts';
import type { DeviceSettings } from '#store/pools.ts';

/** The reason that is reported when an attempt or a completion is taken from a device that may no longer run it. */
export const NOT_ALLOWED = 'the pools or the trust of the device no longer allow this work';

/**
 * The last check before work is sent to an agent. Placement and the model pools choose by the same rule, but their choice may be older than
 * an admin's change.
 */
export class DeviceGate {
  readonly membership: Membership;
  readonly trusted: boolean;
  readonly ownSandbox: OwnSandbox | undefined;

  constructor({ pools = [], trusted }: DeviceSettings, rules: Membership['rules'], ownSandbox?: OwnSandbox) {
    this.membership = { pools, rules };
    this.trusted = trusted;
    this.ownSandbox = ownSandbox;
  }

  allows(work: WorkScope | JobScope): boolean {
    if (ownSandboxBar(this.ownSandbox, this.membership, work) !== null) return false;
    return mayHave(this.membership, work) && (this.trusted || !('needsTrust' in work) || !work.needsTrust);
  }

  /** Whether the device's stages of split models must end, because they were planned for its earlier pools or trust. */
  endsStagesOf(before: DeviceGate): boolean {
    return !haveSamePools(this.membership.pools, before.membership.pools) || (before.trusted && !this.trusted);
  }
}
