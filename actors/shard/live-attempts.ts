import type { DeviceRef } from '#actors/device/device.protocol.ts';
import { fenceText, type Fence } from '#contract/primitives.ts';

import type { LiveAttempt } from './shard.state.ts';

/** Calls back when the session ends; returns a function that unsubscribes. */
type Watch = (device: DeviceRef, ended: () => void) => () => void;

/** Attempts that are under way, by fence and by shard. Those of one session share a watch. */
export class LiveAttempts {
  readonly #watch: Watch;
  readonly #onSessionEnd: (attempt: LiveAttempt) => void;
  readonly #byFence = new Map<string, LiveAttempt>();
  readonly #byShard = new Map<number, readonly LiveAttempt[]>();
  readonly #sessions = new Map<DeviceRef, { readonly unwatch: () => void; readonly attempts: Set<LiveAttempt> }>();

  /** The attempts of a session that has ended are kept until `forget`. */
  constructor(watch: Watch, onSessionEnd: (attempt: LiveAttempt) => void) {
    this.#watch = watch;
    this.#onSessionEnd = onSessionEnd;
  }

  get(fence: Fence): LiveAttempt | undefined {
    return this.#byFence.get(fenceText(fence));
  }

  of(index: number): readonly LiveAttempt[] {
    return this.#byShard.get(index) ?? [];
  }

  /** The other attempts of this attempt's group, which is an original with its copies. */
  copiesOf({ index, fence, stored }: LiveAttempt): LiveAttempt[] {
    return this.of(index).filter((other) => other.fence !== fence && stored !== undefined && other.stored?.group === stored.group);
  }

  all(): LiveAttempt[] {
    return [...this.#byFence.values()];
  }

  /** Replaces an attempt with the same fence. */
  add(attempt: LiveAttempt): void {
    const { index, fence, device } = attempt;
    this.forget(fence);
    this.#byFence.set(fenceText(fence), attempt);
    this.#byShard.set(index, [...this.of(index), attempt]);
    const session = this.#sessions.get(device);
    if (session !== undefined) return void session.attempts.add(attempt);
    const attempts = new Set([attempt]);
    this.#sessions.set(device, { attempts, unwatch: this.#watch(device, () => [...attempts].forEach((one) => this.#onSessionEnd(one))) });
  }

  forget(fence: Fence): void {
    const attempt = this.get(fence);
    if (attempt === undefined) return;
    this.#byFence.delete(fenceText(fence));
    const others = this.of(attempt.index).filter((other) => other !== attempt);
    if (others.length > 0) this.#byShard.set(attempt.index, others);
    else this.#byShard.delete(attempt.index);
    const session = this.#sessions.get(attempt.device);
    session?.attempts.delete(attempt);
    if (session?.attempts.size !== 0) return;
    session.unwatch();
    this.#sessions.delete(attempt.device);
  }
}
