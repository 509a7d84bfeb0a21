import { reactive } from '../live/reactive.svelte.ts';
import type { Session } from './grid-connection.ts';

/** Whether the signed-in key may use an API route, as in `may('POST /api/keys')`. Reactive; false until the coordinator has responded. */
export type May = (action: string) => boolean;

export function permissionsOf(session: Pick<Session, 'identity'>): May {
  const identity = reactive(session.identity);
  return (action) => identity.current?.actions.includes(action) === true;
}
