import { type FromAgent, MAX_GRACE_SECONDS } from '#contract/agent/agent-link.ts';
import type { UpdateProgress } from '#contract/agent/agent-update.ts';
import type { Vitals } from '#contract/agent/vitals.ts';

import type { DeviceParts } from './device-parts.ts';
import { DeviceUpdate } from './device-update.ts';
import { showsOtherVitals } from './device-view.ts';
import { SUSPECT_MS } from './device.state.ts';
import { graceLeft } from './draining.ts';
import { ResourceSeries } from './resource-series.ts';
import { SleepRecord } from './sleep-record.ts';

/** How often attempts that still run are reported to their jobs again. */
const REPORT_AGAIN_MS = 30_000;

/** A heartbeat may overtake the messages with which an agent hands back its attempts. */
const HAND_BACK_MS = 1_000;

/** Applies what makes a device take more or less work: heartbeats, drains, updates of its agent, and the loss of its connection. */
export class Availability {
  readonly update: DeviceUpdate;
  readonly sleep: SleepRecord;
  readonly resources = new ResourceSeries();
  readonly #parts: DeviceParts;
  #reportedAt = 0;

  constructor(parts: DeviceParts) {
    this.#parts = parts;
    this.sleep = new SleepRecord(parts);
    this.update = new DeviceUpdate({
      command: parts.downlink.send,
      drainChanged: (graceSeconds) => this.#drainChanged(graceSeconds),
      tried: (release) => void parts.args.devices.updateTried({ device: parts.id.device, release }),
    });
  }

  get isDrained(): boolean {
    const { status, attempts, inference } = this.#parts;
    return status.draining.isDrained(attempts.held.size + inference.generations.size + inference.stages.owned);
  }

  /** The update's progress, with what it waits for. */
  get updateProgress(): UpdateProgress | undefined {
    const { progress } = this.update;
    const { attempts, status } = this.#parts;
    const count = attempts.held.shards;
    const suspended = status.condition.vitals.suspended?.length;
    if (progress?.state === 'downloading' && status.condition.vitals.updateWaits) return { ...progress, reason: 'its user has paused it' };
    if (progress?.state !== 'draining' || count === 0) return progress;
    const cause = status.condition.vitals.displaced === undefined ? '' : ', for other work or by the pause of a job';
    return {
      ...progress,
      reason: `waiting for ${count} ${count === 1 ? 'shard' : 'shards'}${suspended ? ` (${suspended} suspended${cause})` : ''}`,
    };
  }

  beat(message: Extract<FromAgent, { type: 'beat' }>): void {
    const { context, args, id, status, inference, attempts, renewLease } = this.#parts;
    const { load, memoryFreeBytes } = message;
    const vitals = status.limits.beat(message.vitals, context.clock.wall());
    if (status.load !== load || (vitals && showsOtherVitals(status.row, status.condition.vitals, vitals))) status.changed();
    status.load = load;
    this.resources.add(context.clock.wall(), {
      cores: load,
      memoryBytes: Math.max(0, args.hello.capabilities.memoryBytes - memoryFreeBytes),
    });
    if (vitals !== undefined) this.applyVitals(vitals);
    const isDue = context.clock.now() - this.#reportedAt >= REPORT_AGAIN_MS;
    if (isDue) this.#reportedAt = context.clock.now();
    if (isDue || vitals !== undefined) attempts.heldReports.sendSuspensions(isDue);
    this.sleep.beat(message.running);
    if (status.isOutdated && message.running === 0 && attempts.held.size > 0)
      context.after(HAND_BACK_MS, () => attempts.expireAll('its agent is outdated'));
    inference.models.beat(memoryFreeBytes, status.condition.vitals);
    args.placement().condition({ ...id, vitals: vitals ?? null, load });
    renewLease();
    args.devices.beat(id);
  }

  applyVitals(vitals: Vitals): void {
    const { status, inference } = this.#parts;
    const wasTooHot = status.condition.tooHot;
    const { gpuBytes } = inference.models;
    inference.models.limit(vitals);
    if (status.condition.received(vitals) || gpuBytes !== inference.models.gpuBytes) inference.availabilityChanged();
    inference.offerUpstreams(vitals);
    if (wasTooHot !== status.condition.tooHot) status.changed();
  }

  drain(endsAt: number | undefined): void {
    const { context, status } = this.#parts;
    status.setDrain(endsAt);
    this.#drainChanged(graceLeft(endsAt, context.clock.wall()) ?? this.update.graceSeconds);
  }

  suspended(): void {
    const { context, args, id, status, inference, attempts } = this.#parts;
    args.placement().hold({ ...id, why: 'suspended', on: true });
    status.condition.isDisconnected = true;
    for (const pool of inference.models.modelPools) pool.disconnected({ device: id.device, on: true });
    inference.stages.conditionChanged();
    inference.generations.setMoveAdvice(status.condition.moveAdvice);
    // Callers wait for a leased worker, and its agent ends the lease anyway.
    attempts.notifyJobs('suspect', 'the socket was lost', ({ isLease, voted }) => isLease === true && !voted);
    context.after(SUSPECT_MS, () => {
      if (status.condition.isDisconnected) attempts.notifyJobs('suspect', 'the socket was lost and not resumed at once');
    });
  }

  resumed(): void {
    const { args, id, status, inference, attempts, renewLease } = this.#parts;
    status.condition.isDisconnected = false;
    for (const pool of inference.models.modelPools) pool.disconnected({ device: id.device, on: false });
    attempts.returned();
    inference.stages.conditionChanged();
    args.placement().hold({ ...id, why: 'suspended', on: false });
    renewLease();
    inference.generations.setMoveAdvice(status.condition.moveAdvice);
  }

  #drainChanged(graceSeconds: number | undefined): void {
    const { args, id, status, downlink, inference } = this.#parts;
    const on = status.mustDrain || this.update.drains;
    if (status.draining.on && !on) status.condition.becameAvailable();
    // An order without a grace period would cancel the grace period of an admin's drain. Given two deadlines, the agent applies the
    // earlier.
    downlink.send(status.draining.set(on, graceSeconds ?? (status.mustDrain ? MAX_GRACE_SECONDS : undefined)));
    inference.availabilityChanged();
    args.placement().hold({ ...id, why: 'draining', on });
    status.changed();
  }
}
