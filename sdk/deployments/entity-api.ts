import { isName, MAX_STATE_BYTES, MAX_TIMER_MS, NAME_RULE } from '#contract/deployments/limits.ts';
import type { Context } from '#runtime/actor/actor.ts';
import type { Clock } from '#runtime/actor/host.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';

import type { Entity } from '../entities.ts';
import { beginTimer, entityContext, requireOutsideStep, type RunningHandler } from './entity-context.ts';
import type { LoadedKind } from './entity-kinds.ts';
import { type EntityRef, entityRef } from './entity-ref.ts';
import { afterDeletion, checkTimer } from './entity-rules.ts';
import { digestOf, hashOf } from './exact-values.ts';
import { encodePreviewed } from './message-values.ts';
import type { OpenTurn } from './open-turn.ts';
import { encodeState, type SavedState } from './saved-state.ts';
import { inputsOf } from './step-inputs.ts';

/** The `context` and the `entity` that a deployed actor's `start` gets. Whatever they change belongs to the current turn. */

export interface EntityScope {
  readonly kinds: ReadonlyMap<string, LoadedKind>;
  readonly kind: LoadedKind;
  readonly id: string;
  readonly state: SavedState;
  readonly clock: Clock;
  /** Runs the user's code as part of this entity. */
  readonly within: <T>(run: () => T, handler?: RunningHandler) => T;
  /** @throws outside a turn */
  readonly turn: () => OpenTurn;
  /** Notes that a method of the entity is about to reject. */
  readonly rejected: () => void;
  readonly stop: () => void;
}

/** An asynchronous method whose failure crashes the turn even if the handler does not await it. */
function method<Args extends unknown[], T>(scope: EntityScope, run: (...args: Args) => T | Promise<T>): (...args: Args) => Promise<T> {
  return async (...args) => {
    try {
      const result = run(...args);
      return result instanceof Promise ? await result : result;
    } catch (error) {
      scope.rejected();
      throw error;
    }
  };
}

function checked(what: string, name: unknown): string {
  if (isName(name)) return name;
  throw new RangeError(`${what} needs ${NAME_RULE}`);
}

/** The turn to which an effect belongs. */
function turnOf(scope: EntityScope): OpenTurn {
  requireOutsideStep();
  return scope.turn();
}

function refOf<P extends Protocol>(scope: EntityScope, protocol: P, given: string): Ref<P> & EntityRef<P> {
  const kind = protocol.name;
  const id = checked('the id of an entity', given);
  const { asks, tells } = scope.kinds.get(kind)?.description ?? {};
  if (asks === undefined || tells === undefined) throw new RangeError(`the module exports no actor with the protocol '${kind}'`);
  function sendOf(message: string, known: readonly string[], payload: unknown) {
    if (!known.includes(message)) throw new RangeError(`the exported actor with the protocol '${kind}' has no such message '${message}'`);
    return { kind, id, message, payload: encodePreviewed(payload, 'payload') };
  }
  return entityRef(protocol, {
    path: `${kind}/${id}`,
    tell(message, payload) {
      turnOf(scope).tell(sendOf(message, tells, payload));
      return 'accepted';
    },
    ask: method(scope, (message, payload, timeoutMs) =>
      turnOf(scope).ask(sendOf(message, asks, payload), digestOf(payload, 'kept'), timeoutMs),
    ),
  });
}

export function entityOf(scope: EntityScope, context: Context<Protocol>): Entity<unknown> {
  const { id, kind } = scope;
  const turn = (): OpenTurn => turnOf(scope);
  function turnUnlessDeleted(): OpenTurn {
    if (turn().isDeleted) throw afterDeletion();
    return turn();
  }
  const turnId = (): string => hashOf(kind.description.name, id, scope.turn().id);
  const entity: Entity<unknown> = {
    id,
    get state() {
      return scope.state.value;
    },
    get turnId() {
      scope.turn().hasUsedId = true;
      return turnId();
    },
    once: method(scope, (name: string, compute: () => unknown) => {
      const open = turn();
      return open.once(checked('the name of a step', name), compute, () => inputsOf(compute, kind.actor.start, own)) as never;
    }),
    save: method(scope, (state) => {
      const bytes = encodeState(state);
      if (bytes.length > MAX_STATE_BYTES)
        throw new RangeError(
          `the state of an entity has at most ${MAX_STATE_BYTES / 1024 / 1024} MiB, and this one has ${bytes.length} bytes`,
        );
      turnUnlessDeleted().state = bytes;
      scope.state.saved(bytes, state);
    }),
    setTimer: method(scope, (name, inMs, options) => {
      const repeat = options?.repeat === true;
      if (!kind.description.asks.includes('timerDue')) throw new RangeError(`protocol '${kind.description.name}' has no ask 'timerDue'`);
      checkTimer(name, inMs, repeat);
      turnUnlessDeleted().setTimer(checked('the name of a timer', name), Math.min(Math.max(0, inMs), MAX_TIMER_MS), repeat);
    }),
    cancelTimer: method(scope, (name) => turn().setTimer(checked('the name of a timer', name), null)),
    delete: method(scope, () => {
      turn().delete();
      scope.state.saved(null, undefined);
    }),
    get: (protocol, other) => refOf(scope, protocol, other),
  };
  const own = new Map<unknown, () => unknown>([
    [entity, () => ({ id, turnId: turnId(), state: entity.state })],
    [context, () => ({})],
  ]);
  return entity;
}

/** The runtime's context, except that `self` is the entity's durable address, and that its clock continues across workers. */
export function contextOf(context: Context<never>, scope: EntityScope): Context<Protocol> {
  const own: Partial<Context<Protocol>> = {
    self: refOf(scope, scope.kind.actor.protocol, scope.id),
    stop: scope.stop,
    clock: scope.clock,
    after(ms, callback) {
      let isCleared = false;
      const fire = beginTimer(ms, () => isCleared);
      const timer = context.after(ms, () => {
        if (fire === undefined) return callback();
        let result: ReturnType<typeof callback> = undefined;
        fire(() => void (result = callback()));
        return result;
      });
      return {
        cancel() {
          isCleared = true;
          timer.cancel();
        },
      };
    },
    stash() {
      throw new Error('a deployed entity cannot stash a message: keep the work in its state instead');
    },
  };
  // The runtime runs the callbacks of all actors from one queue, which loses their asynchronous context.
  function bound(argument: unknown): unknown {
    if (typeof argument !== 'function') return argument;
    const { handler, step } = entityContext.getStore() ?? {};
    return (...args: unknown[]) => scope.within((): unknown => argument(...args), step === undefined ? handler : undefined);
  }
  return new Proxy(context, {
    get(target, name): unknown {
      const value: unknown = Reflect.get(Object.hasOwn(own, name) ? own : target, name);
      return typeof value === 'function' ? (...args: unknown[]): unknown => value.apply(target, args.map(bound)) : value;
    },
  });
}
