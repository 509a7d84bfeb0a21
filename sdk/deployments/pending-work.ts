import { createHook } from 'node:async_hooks';

import { entityContext } from './entity-context.ts';

/** A timer or a socket, which may be idle; a compressor, which has a `buffer` while it works; or a request with one callback. */
interface Resource {
  hasRef?(): boolean | undefined;
  readonly buffer?: unknown;
}

/** What the user's code has started, by async id. */
const started = new Map<number, { readonly resource: WeakRef<Resource>; hasCalledBack: boolean }>();

const hook = createHook({
  init(id, type, _trigger, resource) {
    // Older versions of Node ignore `trackPromises`.
    if (type !== 'PROMISE' && entityContext.getStore() !== undefined)
      started.set(id, { resource: new WeakRef(resource), hasCalledBack: false });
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

/** Starts to track the user's code. The result tells whether that has anything that would keep a Node process alive. */
export function trackPendingWork(): () => boolean {
  hook.enable();
  return hasPendingWork;
}
