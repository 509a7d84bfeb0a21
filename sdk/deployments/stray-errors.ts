import { promiseHooks } from 'node:v8';

import { type EntityContext, entityContext } from './entity-context.ts';

/** Node reports a rejection in the context of the code that has rejected the promise. With a shared batcher, that is another entity. */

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

/** Reports an unhandled rejection as an uncaught exception of the entity that has created the promise, until the result is called. */
export function attributeRejections(): () => void {
  const stop = promiseHooks.onInit((promise) => {
    const owner = entityContext.getStore();
    if (owner?.crash !== undefined) void new OwnedPromise(promise, owner);
  }) as () => void;
  process.on('unhandledRejection', onRejection);
  return () => {
    stop();
    process.off('unhandledRejection', onRejection);
  };
}
