import type { LinkFailure, NodeRow, PeerReach } from './cluster-store.ts';

/**
 * Decides which nodes serve when not all can reach each other (decision 0075). Every node computes this from the same rows, and acts only on
 * its own result. A node that does not serve is on standby.
 */

export type ReachRow = Pick<NodeRow, 'id' | 'incarnation' | 'address' | 'status' | 'reach'>;

export const isStandby = ({ reach }: ReachRow): boolean => reach?.rank === null;
const hasRank = ({ reach }: ReachRow): boolean => typeof reach?.rank === 'number';

/** What `from` has recorded about its link to this incarnation of `to`; undefined while it does not know. */
export function linkOf(from: ReachRow, to: ReachRow): PeerReach | undefined {
  return from.reach?.peers.find(({ id, incarnation }) => id === to.id && incarnation === to.incarnation);
}

/** Whether one of the two has recorded that it cannot reach the other. */
export function areCut(a: ReachRow, b: ReachRow): boolean {
  return Boolean(linkOf(a, b)?.failure ?? linkOf(b, a)?.failure);
}

/** Nodes that already serve continue until a failure is recorded. Any other pair needs a working link from each node that records. */
function canServeTogether(a: ReachRow, b: ReachRow): boolean {
  if (hasRank(a) && hasRank(b)) return !areCut(a, b);
  return (a.reach === undefined || linkOf(a, b)?.failure === null) && (b.reach === undefined || linkOf(b, a)?.failure === null);
}

/** The largest set in which all can serve together. Among equals, it is the one with the earliest nodes of the list. */
function largestGroup([first, ...rest]: readonly ReachRow[]): ReachRow[] {
  if (first === undefined) return [];
  const compatible = rest.filter((other) => canServeTogether(first, other));
  const withFirst = [first, ...largestGroup(compatible)];
  if (compatible.length === rest.length) return withFirst;
  const without = largestGroup(rest);
  return without.length > withFirst.length ? without : withFirst;
}

/**
 * The ids of the nodes that serve. The largest group of those that already serve stays; of equal ones, that with the longest-serving node.
 * Released nodes, which record nothing, and then nodes on standby are added where they fit, so neither displaces a node. Leaving nodes do not
 * count.
 */
export function servingSide(nodes: readonly ReachRow[]): Set<string> {
  const ordered = nodes.toSorted((a, b) => (a.reach?.rank ?? 0) - (b.reach?.rank ?? 0) || (a.id < b.id ? -1 : 1));
  const up = ordered.filter(({ status }) => status === 'up');
  const side: ReachRow[] = [];
  for (const tier of [up.filter(hasRank), up.filter(({ reach }) => reach === undefined), ordered.filter(isStandby)])
    side.push(...largestGroup(tier.filter((node) => side.every((chosen) => canServeTogether(node, chosen)))));
  return new Set(side.map(({ id }) => id));
}

const FAILURES: Readonly<Record<LinkFailure, string>> = {
  name: 'name resolution fails',
  connection: 'the connection fails',
  certificate: 'the certificate is refused',
  identity: 'another server answers at that address',
};

export const failureText = (failure: LinkFailure): string => FAILURES[failure];

/** One sentence for each recorded failure of a link from or to `node`. */
export function failuresOf(node: ReachRow, nodes: readonly ReachRow[]): string[] {
  return nodes.flatMap((other) => {
    const [outgoing, incoming] = [linkOf(node, other)?.failure, linkOf(other, node)?.failure];
    return [
      ...(outgoing ? [`it cannot reach ${other.address}: ${FAILURES[outgoing]}`] : []),
      ...(incoming ? [`${other.address} cannot reach it at ${node.address}: ${FAILURES[incoming]}`] : []),
    ];
  });
}
