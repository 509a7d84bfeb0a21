import type { WatchedState } from '#contract/api/deployments.ts';
import type { Timer } from '#runtime/actor/actor.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { EntityName } from '#store/deployments.ts';

import type { DeploymentParts } from './deployment-parts.ts';
import type { WatchOrder } from './deployment.protocol.ts';
import { nameOf } from './mailboxes.ts';

/** An entity's version is forgotten this long after its last poll. */
const LINGER_MS = 10_000;

interface Watched {
  version: string;
  readonly waiting: Set<(state: WatchedState | null) => void>;
  expiry?: Timer;
}

/** The version is a hash, so it also identifies a state after a restart, a deletion, or a failover that has lost commits. */
function watchedState(bytes: Uint8Array | null): WatchedState {
  if (bytes === null) return { version: 'none', encoded: '' };
  return { version: sha256Hex(bytes).slice(0, 32), encoded: `~${Buffer.from(bytes).toString('base64')}` };
}

/** The long polls for the committed states of a deployment's entities. It keeps no state in memory, only the watched entities' versions. */
export class StatePolls {
  readonly #parts: DeploymentParts;
  readonly #watched = new Map<string, Watched>();

  constructor(parts: DeploymentParts) {
    this.#parts = parts;
    parts.changes.onState = (entity, bytes) => {
      const watched = this.#watched.size === 0 ? undefined : this.#watched.get(nameOf(entity));
      if (watched === undefined) return;
      const state = watchedState(bytes);
      watched.version = state.version;
      for (const answer of watched.waiting) answer(state);
    };
  }

  /** The committed state, unless it has the version `known`. Call it between rounds, and then `wait` if it returns null. */
  async newerThan({ kind, id, known, waitMs }: WatchOrder): Promise<WatchedState | null> {
    const { args, changes, context } = this.#parts;
    const name = nameOf({ kind, id });
    const watched = this.#watched.get(name) ?? { version: '', waiting: new Set() };
    this.#watched.set(name, watched);
    watched.expiry?.cancel();
    watched.expiry = context.after(waitMs + LINGER_MS, () => void this.#watched.delete(name));
    // A new watcher's poll does not wait. It reads the store, which also proves that this actor still owns the deployment.
    if (waitMs > 0 && watched.version === known) return null;
    const [bytes = null] = await args.services.store.entityStates(changes.owner, [{ kind, id }]);
    const state = watchedState(bytes);
    watched.version = state.version;
    return state.version === known ? null : state;
  }

  /** Answers with the entity's next committed state, or after `waitMs` with null. */
  wait(entity: EntityName, waitMs: number, answer: (state: WatchedState | null) => void): void {
    const { waiting } = this.#watched.get(nameOf(entity)) ?? {};
    const finish = (state: WatchedState | null): void => {
      timer.cancel();
      waiting?.delete(finish);
      answer(state);
    };
    const timer = this.#parts.context.after(waitMs, () => finish(null));
    waiting?.add(finish);
  }
}
