import { isOutdated } from '#contract/agent/link/greeting.ts';
import type { Context } from '#runtime/actor/actor.ts';
import type { DeviceRow } from '#store/rows.ts';

import { Condition } from './condition.ts';
import type { DeviceArgs } from './device-args.ts';
import { DeviceGate } from './device-gate.ts';
import type { DeviceProtocol, DeviceRef } from './device.protocol.ts';
import { Draining } from './draining.ts';
import { PoolLimits } from './pool-limits.ts';
import type { PoolAssignment } from './pool-watch.ts';

/** What a session knows about its device: what admins have decided, what the agent reports, and whether a change is still unpublished. */
export class DeviceStatus {
  readonly isOutdated: boolean;
  readonly slots: number;
  readonly limits: PoolLimits;
  readonly draining: Draining;
  readonly condition: Condition;
  /** Null before the first heartbeat. */
  load: number | null = null;
  readonly #self: DeviceRef;
  readonly #isCheckOnly: boolean;
  #row: DeviceRow;
  #gate: DeviceGate;
  #isTurnEndQueued = false;

  constructor({ self, clock }: Context<typeof DeviceProtocol>, { session, assignment, hello: { capabilities, vitals } }: DeviceArgs) {
    this.#self = self;
    this.#isCheckOnly = capabilities.checkOnly === true;
    this.isOutdated = isOutdated(capabilities);
    this.#row = withSettings(session.device, assignment);
    this.#gate = new DeviceGate(this.#row, assignment.rules, capabilities.ownSandbox);
    this.slots = capabilities.kinds.some((kind) => kind !== 'inference') ? capabilities.slots : 0;
    this.limits = new PoolLimits(vitals, this.#gate.membership);
    this.draining = new Draining(this.mustDrain);
    this.condition = new Condition(this.limits.vitals(clock.wall()), this.draining, () => clock.now());
  }

  get row(): DeviceRow {
    return this.#row;
  }

  get gate(): DeviceGate {
    return this.#gate;
  }

  /** False if the agent is outdated or only tests its connection. */
  get canWork(): boolean {
    return !this.isOutdated && !this.#isCheckOnly;
  }

  /** An admin has drained the device, or its agent cannot work. The drain for an agent update is not included. */
  get mustDrain(): boolean {
    return this.#row.state === 'draining' || !this.canWork;
  }

  assign(assignment: PoolAssignment): void {
    this.#row = withSettings(this.#row, assignment);
    this.#gate = new DeviceGate(this.#row, assignment.rules, this.#gate.ownSandbox);
    this.limits.assign(this.#gate.membership);
  }

  revoked(): void {
    this.#row = { ...this.#row, state: 'revoked' };
  }

  setDrain(endsAt: number | undefined): void {
    const { drainEndsAt: _before, ...row } = this.#row;
    this.#row = endsAt === undefined ? { ...row, state: 'present' } : { ...row, state: 'draining', drainEndsAt: endsAt };
  }

  /** Publishes the summary and sends the pending commands after the messages that are already queued, so that they go out together. */
  changed(): void {
    if (this.#isTurnEndQueued) return;
    this.#isTurnEndQueued = true;
    this.#self.turnEnded();
  }

  turnEnded(): void {
    this.#isTurnEndQueued = false;
  }
}

function withSettings(row: DeviceRow, { settings }: PoolAssignment): DeviceRow {
  if (settings === undefined) return row;
  const { pools: _pools, ...rest } = row;
  return { ...rest, ...settings };
}
