import { EventEmitter, getEventListeners } from 'node:events';
import { promiseHooks } from 'node:v8';

import { type EntityContext, entityContext } from './entity-context.ts';

/**
 * Node reports an error in the context of the code that has rejected the promise or emitted the event. With a shared batcher or emitter,
 * that is another entity.
 */

/** A constructor that returns its argument lets a subclass add a private field to it, which is faster than a `WeakMap`. */
const Identity = function (target: object) {
  return target;
} as unknown as new (target: object) => object;

class OwnedPromise extends Identity {
  readonly #owner: EntityContext;

  constructor(promise: object, owner: EntityContext) {
    super(promise);
    this.#owner = owner;
  }

  static ownerOf(promise: object): EntityContext | undefined {
    return #owner in promise ? promise.#owner : undefined;
  }
}

function onRejection(reason: unknown, promise: Promise<unknown>): void {
  // The module or a test runner handles rejections itself.
  if (process.listenerCount('unhandledRejection') > 1) return;
  const owner = OwnedPromise.ownerOf(promise) ?? entityContext.getStore() ?? {};
  entityContext.run(owner, () => process.emit('uncaughtException', reason as Error, 'unhandledRejection'));
}

type Listener = ((...args: unknown[]) => unknown) & { readonly listener?: Listener };

type Crash = NonNullable<EntityContext['crash']>;

/** Calls a listener as part of the entity that has added it. */
function callAsOwner(crash: Crash, call: () => unknown): unknown {
  if (entityContext.getStore()?.crash === crash) return call();
  try {
    return entityContext.run({ crash }, call);
  } catch (error) {
    return crash(error);
  }
}

/** Like the wrapper of `once`, the result names the listener in `listener`. */
function owned(emitter: EventEmitter, event: string | symbol, listener: Listener): Listener {
  const { crash } = entityContext.getStore() ?? {};
  if (crash === undefined || typeof listener !== 'function') return listener;
  const run = function (this: unknown, ...args: unknown[]): unknown {
    // The wrapper of `once` cannot find itself among the listeners.
    if (listener.listener !== undefined) emitter.removeListener(event, run);
    return callAsOwner(crash, () => listener.apply(this, args));
  };
  return Object.assign(run, { listener: listener.listener ?? listener });
}

function ownEmitterListeners(): () => void {
  const originals = (['on', 'addListener', 'prependListener'] as const).map((name) => {
    const add = Reflect.get(EventEmitter.prototype, name);
    EventEmitter.prototype[name] = function (this: EventEmitter, event: string | symbol, listener: Listener) {
      return add.call(this, event, owned(this, event, listener));
    };
    return [name, add] as const;
  });
  return () => void Object.assign(EventEmitter.prototype, Object.fromEntries(originals));
}

type TargetListener = Parameters<EventTarget['addEventListener']>[1];

function ownedByTarget(listener: TargetListener): TargetListener {
  const { crash } = entityContext.getStore() ?? {};
  if (crash === undefined || Object(listener) !== listener) return listener;
  // It returns nothing, because a target reports the rejection of a returned promise in the context of the dispatch.
  const run = function (this: unknown, event: Event): void {
    callAsOwner(crash, () => (typeof listener === 'function' ? listener.call(this, event) : listener.handleEvent(event)));
  };
  return Object.assign(run, { listener });
}

/** The listener or its wrapper, if the target has it. A target compares listeners by their identity. */
function addedTo(target: EventTarget, type: string, listener: TargetListener): TargetListener | undefined {
  const added = getEventListeners(target, type) as (TargetListener & { readonly listener?: unknown })[];
  return added.find((each) => each === listener || each.listener === listener);
}

function ownTargetListeners(): () => void {
  const add = Reflect.get(EventTarget.prototype, 'addEventListener');
  const remove = Reflect.get(EventTarget.prototype, 'removeEventListener');
  EventTarget.prototype.addEventListener = function (this: EventTarget, type, listener, options) {
    add.call(this, type, addedTo(this, type, listener) ?? ownedByTarget(listener), options);
  };
  EventTarget.prototype.removeEventListener = function (this: EventTarget, type, listener, options) {
    remove.call(this, type, addedTo(this, type, listener) ?? listener, options);
  };
  return () => void Object.assign(EventTarget.prototype, { addEventListener: add, removeEventListener: remove });
}

/** Until the result is called, an unhandled rejection or a listener's error belongs to the entity that has created the promise or listener. */
export function attributeStrayErrors(): () => void {
  const restoreEmitters = ownEmitterListeners();
  const restoreTargets = ownTargetListeners();
  const stop = promiseHooks.onInit((promise) => {
    const owner = entityContext.getStore();
    if (owner?.crash !== undefined) void new OwnedPromise(promise, owner);
  }) as () => void;
  process.on('unhandledRejection', onRejection);
  return () => {
    stop();
    restoreEmitters();
    restoreTargets();
    process.off('unhandledRejection', onRejection);
  };
}
