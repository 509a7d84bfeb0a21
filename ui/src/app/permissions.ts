import { mayChange, mayRead } from '#contract/api/owner-check.ts';

import { reactive } from '../live/reactive.svelte.ts';
import type { Session } from './grid-connection.ts';

/**
 * Whether the signed-in key may use an API route, as in `may('POST /api/keys')`, and with `owner` also on that person's work. Reactive; false
 * until the coordinator has responded.
 */
export type May = (action: string, owner?: string) => boolean;

export function permissionsOf(session: Pick<Session, 'identity'>): May {
  const identity = reactive(session.identity);
  return (action, owner) => {
    const caller = identity.current;
    if (!caller?.actions.includes(action)) return false;
    return owner === undefined || (action.startsWith('GET ') ? mayRead : mayChange)(caller, owner);
  };
}
