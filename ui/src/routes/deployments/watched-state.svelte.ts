import { createSubscriber } from 'svelte/reactivity';
import { on } from 'svelte/events';

import type { DeploymentAddress, EntityName } from '#sdk/client/api/deployments.ts';

import { useSession } from '../../app/context.ts';
import { poll } from '../../live/poll.ts';
import { eventsOf } from '../../live/server-events.ts';

const RECONNECT_MS = 1_000;

/**
 * Watches an entity while the component exists. `json` is its committed state, or null if it has none. It is undefined without a
 * connection, and while JSON cannot hold the state. A hidden tab does not watch, because a browser has only six connections to a server.
 */
export function useWatchedState(args: () => readonly [DeploymentAddress, EntityName] | null): { readonly json: string | null | undefined } {
  const { http, timing } = useSession();
  const trackVisibility = createSubscriber((update) => on(document, 'visibilitychange', update));
  let json = $state.raw<string | null>();

  $effect(() => {
    trackVisibility();
    const watched = args();
    if (document.hidden || watched === null) return;
    const [at, entity] = watched;
    const left = new AbortController();

    async function follow(): Promise<void> {
      for await (const { event, data } of eventsOf(await http.openWatch(at, entity, 'json', undefined, left.signal), left.signal)) {
        const { state } = event === 'state' ? (JSON.parse(data) as { state?: unknown }) : {};
        if (event === 'state') json = state === undefined ? null : JSON.stringify(state);
        else json = undefined;
      }
      json = undefined;
    }

    // The page's other requests report the problems.
    const watching = poll(timing, { request: follow, everyMs: RECONNECT_MS, onValue() {}, onProblem() {} });
    return () => {
      watching.close();
      left.abort();
      json = undefined;
    };
  });

  return {
    get json() {
      return json;
    },
  };
}
