import type { Clock, Host } from '#runtime/actor/host.ts';
import type { Presence, PresenceEntry, PresenceRenewal } from '#runtime/presence/presence.ts';

/** As with Redis, a coordinator takes its own entries as soon as they are due, and those of others if they stay unclaimed. */
const POLL_MS = 200;
const TIMEOUT_MS = 1_000;
const GRACE_MS = 5_000;

interface Entry extends PresenceRenewal {
  readonly owner: string;
  readonly deadline: number;
}

/** The presence data that all coordinators share, like Redis. It can be wiped. */
export class SimulatedPresence {
  readonly entries = new Map<string, Entry>();
  /** The store's own clock. Those of the coordinators may drift from it. */
  readonly clock: Clock;
  /** Changes with each wipe. */
  marker = 0;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  wipe(): void {
    this.entries.clear();
    this.marker += 1;
  }
}

export interface PresenceClient {
  readonly shared: SimulatedPresence;
  /** The host of the coordinator's process. */
  readonly host: Host;
  readonly name: string;
  /** The sessions that the database lists as present. They are read at the start and after a wipe. */
  readonly known: () => Promise<readonly PresenceRenewal[]>;
}

/** One coordinator's view of the shared presence. It keeps a copy of its own entries, to restore them after a wipe. */
export function simulatedPresence({ shared, host, name, known }: PresenceClient): Presence {
  const own = new Map<string, PresenceRenewal>();
  let listener: ((due: readonly PresenceEntry[]) => void) | null = null;
  let marker = -1;
  let takeOthersFrom = 0;
  let closed = false;

  function keep(owner: string, { id, token, ttlMs }: PresenceRenewal): void {
    shared.entries.set(id, { id, token, ttlMs, owner, deadline: shared.clock.now() + ttlMs });
  }

  /** After a wipe, each coordinator restores its own entries, and adds the database's other sessions without an owner. */
  async function catchUp(): Promise<void> {
    marker = shared.marker;
    takeOthersFrom = shared.clock.now() + GRACE_MS;
    for (const entry of own.values()) keep(name, entry);
    for (const entry of await known()) if (!shared.entries.has(entry.id)) keep('', entry);
  }

  function poll(): void {
    if (closed) return;
    // If the database is unavailable, the next poll tries again.
    if (marker !== shared.marker) catchUp().catch(() => (marker = -1));
    else if (listener !== null) {
      const now = shared.clock.now();
      const due = [...shared.entries.values()].filter(({ owner, deadline }) =>
        owner === name ? deadline <= now : now >= takeOthersFrom && deadline + TIMEOUT_MS <= now,
      );
      for (const { id } of due) {
        shared.entries.delete(id);
        own.delete(id);
      }
      if (due.length > 0) listener(due);
    }
    host.scheduler.after(POLL_MS, poll);
  }
  host.scheduler.after(POLL_MS, poll);

  return {
    async set(id, token, ttlMs) {
      own.set(id, { id, token, ttlMs });
      keep(name, { id, token, ttlMs });
    },
    async remove(id, token) {
      const mine = own.get(id)?.token === token;
      if (!mine) return false;
      own.delete(id);
      if (shared.entries.get(id)?.owner === name) shared.entries.delete(id);
      return true;
    },
    onDue(callback) {
      listener = callback;
    },
    close() {
      closed = true;
    },
  };
}
