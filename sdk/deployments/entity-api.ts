import { isName, MAX_STATE_BYTES, MAX_TIMER_MS, NAME_RULE } from '#contract/deployments/limits.ts';
import type { Context } from '#runtime/actor/actor.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';

import type { Entity } from '../entities.ts';
import { decode, encode } from '../workers/values.ts';
import type { LoadedKind } from './entity-kinds.ts';
import { type EntityRef, entityRef } from './entity-ref.ts';
import { afterDeletion, checkTimer } from './entity-rules.ts';
import { encodePreviewed } from './message-values.ts';
import type { OpenTurn } from './open-turn.ts';

/** The `context` and the `entity` that a deployed actor's `start` gets. Whatever they change belongs to the current turn. */

export interface EntityScope {
  readonly kinds: ReadonlyMap<string, LoadedKind>;
  readonly kind: LoadedKind;
  readonly id: string;
  readonly saved: Uint8Array | null;
  /** @throws outside a turn */
  readonly turn: () => OpenTurn;
  readonly stop: () => void;
}

function checked(what: string, name: unknown): string {
  if (isName(name)) return name;
  throw new RangeError(`${what} needs ${NAME_RULE}`);
}

function refOf<P extends Protocol>({ kinds, turn }: EntityScope, protocol: P, given: string): Ref<P> & EntityRef<P> {
  const kind = protocol.name;
  const id = checked('the id of an entity', given);
  const { asks, tells } = kinds.get(kind)?.description ?? {};
  if (asks === undefined || tells === undefined) throw new RangeError(`the module exports no actor with the protocol '${kind}'`);
  function sendOf(message: string, known: readonly string[], payload: unknown) {
    if (!known.includes(message)) throw new RangeError(`the exported actor with the protocol '${kind}' has no such message '${message}'`);
    return { kind, id, message, payload: encodePreviewed(payload) };
  }
  return entityRef(protocol, {
    path: `${kind}/${id}`,
    tell(message, payload) {
      turn().tell(sendOf(message, tells, payload));
      return 'accepted';
    },
    ask: async (message, payload, timeoutMs) => turn().ask(sendOf(message, asks, payload), timeoutMs),
  });
}

export function entityOf(scope: EntityScope): Entity<unknown> {
  const { id, kind, saved, turn } = scope;
  function turnUnlessDeleted(): OpenTurn {
    if (turn().isDeleted) throw afterDeletion();
    return turn();
  }
  return {
    id,
    state: saved === null ? undefined : decode(saved),
    async save(state) {
      const bytes = encode(state);
      if (bytes.length > MAX_STATE_BYTES)
        throw new RangeError(
          `the state of an entity has at most ${MAX_STATE_BYTES / 1024 / 1024} MiB, and this one has ${bytes.length} bytes`,
        );
      turnUnlessDeleted().state = bytes;
    },
    async setTimer(name, inMs, options) {
      const repeat = options?.repeat === true;
      if (!kind.description.asks.includes('timerDue')) throw new RangeError(`protocol '${kind.description.name}' has no ask 'timerDue'`);
      checkTimer(name, inMs, repeat);
      turnUnlessDeleted().setTimer(checked('the name of a timer', name), Math.min(Math.max(0, inMs), MAX_TIMER_MS), repeat);
    },
    cancelTimer: async (name) => turn().setTimer(checked('the name of a timer', name), null),
    delete: async () => turn().delete(),
    get: (protocol, other) => refOf(scope, protocol, other),
  };
}

/** The runtime's context, except that `self` is the entity's durable address. */
export function contextOf(context: Context<never>, scope: EntityScope): Context<Protocol> {
  const own: Partial<Context<Protocol>> = {
    self: refOf(scope, scope.kind.actor.protocol, scope.id),
    stop: scope.stop,
    stash() {
      throw new Error('a deployed entity cannot stash a message: keep the work in its state instead');
    },
  };
  return new Proxy(context, {
    get(target, name): unknown {
      const value: unknown = Reflect.get(Object.hasOwn(own, name) ? own : target, name);
      return typeof value === 'function' ? value.bind(target) : value;
    },
  });
}
