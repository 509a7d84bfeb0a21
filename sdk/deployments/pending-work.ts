import { AsyncLocalStorage, createHook } from 'node:async_hooks';
import { promiseHooks } from 'node:v8';

import { beginTimer, entityContext, type RunningHandler } from './entity-context.ts';

/** A timer or a socket, which may be idle; a compressor, which has a `buffer` while it works; or a request with one callback. */
interface Resource {
  hasRef?(): boolean | undefined;
  readonly buffer?: unknown;
}

/** Node has no public way to delay the callback of a timer. Clearing the timer empties `_onTimeout`. */
interface Timeout {
  readonly _idleTimeout: number;
  _onTimeout: ((...args: unknown[]) => void) | null | undefined;
}

/** Lets the turn decide when the first callback of this timer runs. */
function putInOrder(timer: Timeout): void {
  const { _onTimeout: callback, _idleTimeout: ms } = timer;
  const fire = typeof callback === 'function' && beginTimer(ms, () => !timer._onTimeout);
  if (!fire) return;
  timer._onTimeout = (...args) => {
    timer._onTimeout = callback;
    const context = entityContext.getStore() ?? {};
    // The snapshot is a resource itself, which must not count as pending work.
    const resume = entityContext.exit(() => AsyncLocalStorage.snapshot());
    fire(() => resume(() => entityContext.run(context, () => callback.apply(timer, args))));
  };
}

/** What the user's code has started, by async id. */
const started = new Map<number, { readonly resource: WeakRef<Resource>; hasCalledBack: boolean }>();

const hook = createHook({
  init(id, type, _trigger, resource) {
    // Older versions of Node ignore `trackPromises`.
    const context = type === 'PROMISE' ? undefined : entityContext.getStore();
    if (context === undefined) return;
    started.set(id, { resource: new WeakRef(resource), hasCalledBack: false });
    if (context.handler !== undefined && !['TickObject', 'Microtask'].includes(type)) context.handler.hasResources = true;
    if (type === 'Timeout') putInOrder(resource as Timeout);
  },
  after(id) {
    const work = started.get(id);
    if (work !== undefined) work.hasCalledBack = true;
  },
  destroy: (id) => void started.delete(id),
  trackPromises: false,
});

function hasPendingWork(): boolean {
  return [...started.values()].some(({ resource, hasCalledBack }) => {
    const live = resource.deref();
    if (live === undefined) return false;
    return live.hasRef === undefined ? !hasCalledBack || Boolean(live.buffer) : live.hasRef() === true;
  });
}

/** Call it when the handler begins. Resolves before any I/O to whether it has begun anything that continues, such as an unawaited `fetch`. */
export function leavesWork(handler: RunningHandler): Promise<boolean> {
  const unsettled = new Set<Promise<unknown>>();
  const stop = promiseHooks.createHook({
    init: (promise) => void (entityContext.getStore()?.handler === handler && unsettled.add(promise)),
    settled: (promise) => void unsettled.delete(promise),
  });
  return new Promise((resolve) => {
    // A tick that a microtask queues runs after all microtasks.
    queueMicrotask(() =>
      process.nextTick(() => {
        stop();
        resolve(unsettled.size > 0 || handler.hasResources);
      }),
    );
  });
}

/** Starts to track the user's code. The result tells whether that has anything that would keep a Node process alive. */
export function trackPendingWork(): () => boolean {
  // Node opens these at their first use, and they would then count as the work of that entity.
  void [process.stdout, process.stderr];
  hook.enable();
  return hasPendingWork;
}
