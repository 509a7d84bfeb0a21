import { isDeepStrictEqual } from 'node:util';

import type { Readings } from '#agent/attempt/worker-seats.ts';
import { UPDATE_RULE } from '#agent/bulk/speed-rules.ts';
import { validBytes, validVitals } from '#agent/telemetry/valid-readings.ts';
import { isDiskFull, isTooHot, MAX_REPORTED_SAVED, type Vitals } from '#contract/agent/vitals.ts';
import type { Timer } from '#runtime/actor/actor.ts';

import type { LinkArgs } from './link-args.ts';
import type { LinkContext } from './link.protocol.ts';
import type { Uplink } from './uplink.ts';

/** The interval while the agent has work, and otherwise. The grid's leases are several times as long. */
const BUSY_MS = 1_000;
const IDLE_MS = 15_000;

export interface CurrentWork {
  /** The attempts that have started and have no vote yet. */
  running(): number;
  /** All attempts, and the votes that are not settled. */
  unfinished(): number;
  /** Counts the memory of idle workers as free, because the grid may use it. */
  available(readings: Readings): Readings;
  /** The sequence numbers of the fences of the suspended attempts, and of the displaced ones. */
  suspended(): number[];
  displaced(): number[];
  /** The same for the sessions that lend their cores. */
  lending(): number[];
  /** Called at each heartbeat with its interval. A machine that sleeps has no heartbeats. */
  tick(ms: number): void;
}

/** The machine's vitals, and the heartbeats that report them. */
export class Heartbeat {
  vitals: Vitals;
  isTooHot: boolean;
  readonly #context: LinkContext;
  readonly #readLoad: LinkArgs['readLoad'];
  readonly #uplink: Uplink;
  readonly #work: CurrentWork;
  readonly #isWatched: boolean;
  readonly #upstreams: LinkArgs['upstreams'];
  #isIdle = false;
  #saved: NonNullable<Vitals['savedStates']> = [];
  #timer: Timer;
  /** The vitals that were last sent on this connection. */
  #lastReported: Vitals | null = null;

  constructor(context: LinkContext, { vitals, readLoad, bulk, upstreams }: LinkArgs, uplink: Uplink, work: CurrentWork) {
    this.vitals = validVitals(vitals);
    this.isTooHot = isTooHot(this.vitals, false);
    this.#context = context;
    this.#readLoad = readLoad;
    this.#uplink = uplink;
    this.#work = work;
    this.#isWatched = bulk?.isWatched === true;
    this.#upstreams = upstreams;
    if (upstreams !== undefined) upstreams.onChange = () => void (uplink.isConnected && this.#send());
    this.#timer = context.every(BUSY_MS, () => this.#beat());
  }

  /** The link has a new connection. */
  opened(): void {
    this.#lastReported = null;
    this.#send();
  }

  /** Switches to fast heartbeats, which the grid expects as soon as there is work. */
  useBusyInterval(): void {
    if (!this.#isIdle) return;
    this.#uplink.link.rest(false);
    this.#setIdle(false);
  }

  /** Takes a new reading. Changes that affect placement are reported at once. */
  updateVitals(reading: Vitals): void {
    const now = validVitals(reading);
    const { vitals: before, isTooHot: wasTooHot } = this;
    this.vitals = now;
    this.isTooHot = isTooHot(now, wasTooHot);
    const isSame = now.owner === before.owner && now.power === before.power && now.paused?.until === before.paused?.until;
    const hasSameLimits =
      now.metered === before.metered &&
      now.outsideHours === before.outsideHours &&
      isDeepStrictEqual([now.limits, now.wake], [before.limits, before.wake]);
    const affectsPlacement =
      !isSame || now.isDone !== before.isDone || !hasSameLimits || (this.isTooHot && !wasTooHot) || isDiskFull(now) !== isDiskFull(before);
    if (affectsPlacement && this.#uplink.isConnected) this.#send();
  }

  /** The memory of the models' saved conversations at the last reading. */
  get savedBytes(): number {
    return this.#saved.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** Takes the saved conversations at the time of a reading. A change of their capacity is reported at once, because it affects routing. */
  updateSaved(saved: NonNullable<Vitals['savedStates']>): void {
    const capacities = (): string[] => this.#saved.map(({ model, capacity }) => `${model} ${capacity}`);
    const before = capacities();
    this.#saved = saved.filter(({ bytes, capacity }) => bytes + capacity > 0).slice(0, MAX_REPORTED_SAVED);
    if (this.#uplink.isConnected && !isDeepStrictEqual(before, capacities())) this.#send();
  }

  /** The vitals as they are reported: with the suspended and displaced attempts, the saved conversations, and whether an update's download waits. */
  get vitalsToReport(): Vitals {
    const suspended = this.#work.suspended();
    const displaced = this.#work.displaced();
    const lending = this.#work.lending();
    const updateWaits = UPDATE_RULE(this.vitals, this.#isWatched) === 'waiting';
    return {
      ...this.vitals,
      ...(suspended.length > 0 && { suspended }),
      ...(displaced.length > 0 && { displaced }),
      ...(lending.length > 0 && { lending }),
      ...(this.#saved.length > 0 && { savedStates: this.#saved }),
      ...(this.#upstreams?.reports && { upstreams: this.#upstreams.reports }),
      ...(updateWaits && { updateWaits }),
    };
  }

  /** Reports at once that attempts were suspended or resumed, or that sessions lend their cores. */
  reportSuspended(): void {
    const vitals = this.vitalsToReport;
    const isReported = (['suspended', 'displaced', 'lending'] as const).every((list) =>
      isDeepStrictEqual(vitals[list], this.#lastReported?.[list]),
    );
    if (this.#uplink.isConnected && !isReported) this.#send();
  }

  #beat(): void {
    this.#setIdle(this.#work.unfinished() === 0);
    this.#work.tick(this.#isIdle ? IDLE_MS : BUSY_MS);
    if (!this.#uplink.isConnected) return;
    // `rest` tells the link whether the agent is idle.
    this.#uplink.link.rest(this.#isIdle);
    this.#send();
  }

  #setIdle(isIdle: boolean): void {
    if (isIdle === this.#isIdle) return;
    this.#isIdle = isIdle;
    this.#timer.cancel();
    this.#timer = this.#context.every(isIdle ? IDLE_MS : BUSY_MS, () => this.#beat());
  }

  #send(): void {
    const { load, memoryFreeBytes: freeBytes } = this.#readLoad();
    const { memoryFreeBytes, gpuUsedBytes } = this.#work.available({ memoryFreeBytes: freeBytes, gpuUsedBytes: this.vitals.gpuUsedBytes });
    const vitals = { ...this.vitalsToReport, gpuUsedBytes };
    const usage = { load: Number.isFinite(load) ? Math.max(0, load) : 0, memoryFreeBytes: validBytes(memoryFreeBytes) };
    const beat = { type: 'beat', ...usage, running: this.#work.running() } as const;
    if (this.#uplink.send(isDeepStrictEqual(vitals, this.#lastReported) ? beat : { ...beat, vitals })) this.#lastReported = vitals;
  }
}
