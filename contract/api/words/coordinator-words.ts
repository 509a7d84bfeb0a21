import type { CoordinatorSummary } from '../coordinators.ts';

/** The response header of a request that a coordinator on standby has refused before acting on it. Another coordinator may get the request. */
export const STANDBY_HEADER = 'x-corpgrid-standby';

export const CLUSTER_FIX =
  'give each coordinator an --advertise URL that the others can resolve and connect to, and the same --tls option; it rejoins by itself';

/** The addresses that a coordinator reaches, and those that it does not with their causes. */
export function reachWords({ links, lacksStorage }: CoordinatorSummary): { reaches: string; misses: string } {
  const failed = links.flatMap(({ to, failure }) => (failure === null ? [] : `${to} (${failure.message})`));
  return {
    reaches: links.flatMap(({ to, failure }) => (failure === null ? to : [])).join(', '),
    misses: [...failed, ...(lacksStorage ? ['its object store or disk'] : [])].join(', '),
  };
}
