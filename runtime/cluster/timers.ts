import type { Cancellable, Host } from '#runtime/actor/host.ts';

import type { DueTimer, EntityKey, TimerStore } from './cluster-store.ts';
import type { EntityHost } from './entity-host.ts';

/**
 * Fires the durable timers of the partitions that this node owns. A timer is deleted when its entity has handled it, so it fires at least
 * once. After a crash it fires again with the same version, by which the entity can recognize it.
 */
export interface TimerRunner {
  of(key: EntityKey, epoch: number): EntityTimers;
  stop(): void;
}

/** Durable timers of one entity. */
export interface EntityTimers {
  /** Sets or replaces the timer. Returns null if another node owns the entity. */
  set(timer: string, inMs: number, payload: Uint8Array): Promise<number | null>;
  cancel(timer: string): Promise<boolean>;
}

/** The payload of an entity's ask `timerDue`. */
export interface TimerDue {
  readonly timer: string;
  readonly version: number;
  readonly payload: Uint8Array;
}

export interface TimerRunnerOptions {
  readonly host: Host;
  readonly store: TimerStore;
  readonly hosts: ReadonlyMap<string, EntityHost>;
  /** Partitions that this node owns and may use. */
  readonly owned: () => ReadonlyMap<number, number>;
  readonly onFailure: (error: unknown) => void;
  /** The polling interval, and so the maximum delay of a timer. */
  readonly pollMs: number;
  /** The time until the earliest timer, if only this runner sets timers. Earlier polls are skipped, which speeds up simulations. */
  readonly untilNextMs?: () => number;
}

const TIMERS_PER_POLL = 256;
const HANDLER_TIMEOUT_MS = 30_000;
/** Polls are skipped for at most this long, because a jump of the wall clock can make a timer due earlier. */
const MAX_SKIPPED_MS = 60_000;

export function runTimers(options: TimerRunnerOptions): TimerRunner {
  const { host, store, hosts, owned, pollMs } = options;
  /** Timers that are being handled, which the next poll must not fire again. */
  const firing = new Set<string>();
  let stopped = false;
  let isSkipping = false;
  let next: Cancellable = host.scheduler.after(pollMs, poll);

  function poll(): void {
    isSkipping = false;
    void fireDue()
      .catch(options.onFailure)
      .then((full) => {
        if (stopped) return;
        const skippedMs = Math.min(options.untilNextMs?.() ?? 0, MAX_SKIPPED_MS);
        isSkipping = skippedMs > pollMs;
        next = host.scheduler.after(full === true ? 0 : Math.max(skippedMs, pollMs), poll);
      });
  }

  function resumePolling(): void {
    if (!isSkipping || stopped) return;
    isSkipping = false;
    next.cancel();
    next = host.scheduler.after(pollMs, poll);
  }

  async function fireDue(): Promise<boolean> {
    const epochs = owned();
    if (epochs.size === 0) return false;
    const due = await store.due(epochs, TIMERS_PER_POLL + firing.size);
    const fresh = due.filter((timer) => !firing.has(keyOf(timer)));
    for (const timer of fresh) void fire(timer);
    return fresh.length >= TIMERS_PER_POLL;
  }

  /** A timer that failed is skipped until the next regular poll, so that it does not block later ones. */
  async function fire(due: DueTimer): Promise<void> {
    const { entity, timer, version, payload } = due;
    const key = keyOf(due);
    firing.add(key);
    const target = hosts.get(entity.kind);
    // This kind of entity belongs to a newer coordinator, so the timer is left for that one.
    if (target === undefined) return;
    try {
      await target.ask(entity.id, 'timerDue', { timer, version, payload } satisfies TimerDue, HANDLER_TIMEOUT_MS);
      await store.done(due);
      firing.delete(key);
    } catch (error) {
      options.onFailure(error);
      host.scheduler.after(pollMs, () => firing.delete(key));
    }
  }

  return {
    of: (key, epoch) => ({
      set(timer, inMs, payload) {
        resumePolling();
        return store.set({ entity: key, timer, inMs, payload }, epoch);
      },
      cancel: (timer) => store.cancel(key, timer, epoch),
    }),
    stop() {
      stopped = true;
      next.cancel();
    },
  };
}

function keyOf({ entity: { kind, id }, timer, version }: DueTimer): string {
  return JSON.stringify([kind, id, timer, version]);
}
