import type { Cancellable, Host } from '#runtime/actor/host.ts';

/**
 * This node's view of its own membership lease in the database. States:
 *
 * - held: the last renewal was sent less than TTL minus margin ago, by this process's monotonic clock.
 * - overdue: it was not. The lease may have expired in the database, so nothing that this node owns may be used. A process that was frozen
 *   enters this state as soon as its actors run again. A successful renewal -> held.
 * - lost: a renewal was refused, because the incarnation was ended. This state is final; the caller starts a new incarnation.
 * - ended: by `stop`.
 *
 * The deadline counts from before the renewal was sent, so it precedes the database's deadline whatever the latency was.
 */
export interface NodeLease {
  readonly state: 'held' | 'overdue' | 'lost' | 'ended';
  /** Returns whether the lease is held. It reads the clock, so call it once per time slice of the dispatcher and not per message. */
  check(): boolean;
  stop(): void;
}

export interface LeaseOptions {
  readonly host: Host;
  readonly ttlMs: number;
  readonly renewMs: number;
  readonly marginMs: number;
  /** When the renewal that started this incarnation was sent. */
  readonly since: number;
  readonly renew: () => Promise<boolean>;
  readonly onOverdue: () => void;
  readonly onHeld: () => void;
  readonly onLost: () => void;
  readonly onFailure: (error: unknown) => void;
}

/** A renewal that failed is tried again after this long. */
const RETRY_MS = 250;

export function startLease(options: LeaseOptions): NodeLease {
  const { host, ttlMs, renewMs, marginMs } = options;
  let state: NodeLease['state'] = 'held';
  let deadline = options.since + ttlMs - marginMs;
  let renewalTimer: Cancellable = host.scheduler.after(renewMs, renew);
  let deadlineTimer: Cancellable = host.scheduler.after(deadline - host.clock.now(), () => void check());

  function check(): boolean {
    if (state === 'held' && host.clock.now() >= deadline) {
      state = 'overdue';
      options.onOverdue();
    }
    return state === 'held';
  }

  function renew(): void {
    const sent = host.clock.now();
    options.renew().then(
      (renewed) => {
        if (state === 'ended' || state === 'lost') return;
        if (!renewed) {
          state = 'lost';
          stopTimers();
          return options.onLost();
        }
        deadline = sent + ttlMs - marginMs;
        deadlineTimer.cancel();
        deadlineTimer = host.scheduler.after(Math.max(0, deadline - host.clock.now()), () => void check());
        renewalTimer = host.scheduler.after(renewMs, renew);
        // A reply that took too long may confirm a lease that has already expired.
        if (state === 'overdue' && host.clock.now() < deadline) {
          state = 'held';
          options.onHeld();
        }
      },
      (error: unknown) => {
        if (state === 'ended' || state === 'lost') return;
        options.onFailure(error);
        renewalTimer = host.scheduler.after(RETRY_MS, renew);
      },
    );
  }

  function stopTimers(): void {
    renewalTimer.cancel();
    deadlineTimer.cancel();
  }

  return {
    get state() {
      return state;
    },
    check,
    stop() {
      if (state !== 'lost') state = 'ended';
      stopTimers();
    },
  };
}
