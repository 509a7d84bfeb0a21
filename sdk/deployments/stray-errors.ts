import { EventEmitter } from 'node:events';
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

/** The listener runs as part of the entity that adds it. Like the wrapper of `once`, the result names it in `listener`. */
function owned(emitter: EventEmitter, event: string | symbol, listener: Listener): Listener {
  const { crash } = entityContext.getStore() ?? {};
  if (crash === undefined || typeof listener !== 'function') return listener;
  function run(this: unknown, ...args: unknown[]): unknown {
    // The wrapper of `once` cannot find itself among the listeners.
    if (listener.listener !== undefined) emitter.removeListener(event, run);
    if (entityContext.getStore()?.crash === crash) return listener.apply(this, args);
    try {
      return entityContext.run({ ...(crash && { crash }) }, () => listener.apply(this, args));
    } catch (error) {
      return crash?.(error);
    }
  }
  return Object.assign(run, { listener: listener.listener ?? listener });
}

function ownListeners(): () => void {
  const originals = (['on', 'addListener', 'prependListener'] as const).map((name) => {
    const add = Reflect.get(EventEmitter.prototype, name);
    EventEmitter.prototype[name] = function (this: EventEmitter, event: string | symbol, listener: Listener) {
      return add.call(this, event, owned(this, event, listener));
    };
    return [name, add] as const;
  });
  return () => void Object.assign(EventEmitter.prototype, Object.fromEntries(originals));
}

/** Until the result is called, an unhandled rejection or a listener's error belongs to the entity that has created the promise or listener. */
export function attributeStrayErrors(): () => void {
  const restoreListeners = ownListeners();
  const stop = promiseHooks.onInit((promise) => {
    const owner = entityContext.getStore();
    if (owner?.crash !== undefined) void new OwnedPromise(promise, owner);
  }) as () => void;
  process.on('unhandledRejection', onRejection);
  return () => {
    stop();
    restoreListeners();
    process.off('unhandledRejection', onRejection);
  };
}
