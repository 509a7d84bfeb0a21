import type { LinkFailure, NodeRow, PeerReach } from './cluster-store.ts';

/**
 * Decides which nodes serve when not all can reach each other (decision 0075). Every node computes this from the same rows, and acts only
 * on its own result. A node that does not serve is on standby.
 */

export type ReachRow = Pick<NodeRow, 'id' | 'incarnation' | 'address' | 'status' | 'reach'>;

export const isStandby = ({ reach }: ReachRow): boolean => reach.rank === null;
/** Only serving nodes have a rank. The node that has served longest has the lowest. */
const hasRank = ({ reach }: ReachRow): boolean => reach.rank !== null;
export const hasNoContact = ({ reach }: ReachRow): boolean => reach.contact === 'none';
/** A serving node whose storage is recovering continues to serve, but a node on standby does not start to. */
export const lacksStorage = (node: ReachRow): boolean =>
  node.reach.storage === 'down' || (node.reach.storage === 'recovering' && isStandby(node));

/** What `from` has recorded about its link to this incarnation of `to`; undefined while it does not know. */
export function linkOf(from: ReachRow, to: ReachRow): PeerReach | undefined {
  return from.reach.peers.find(({ id, incarnation }) => id === to.id && incarnation === to.incarnation);
}

/** Whether one of the two has recorded that it cannot reach the other. */
export function haveFailedLink(a: ReachRow, b: ReachRow): boolean {
  return Boolean(linkOf(a, b)?.failure ?? linkOf(b, a)?.failure);
}

/** Nodes that already serve continue until a failure is recorded. Any other pair needs a working link in both directions. */
function canServeTogether(a: ReachRow, b: ReachRow): boolean {
  if (hasRank(a) && hasRank(b)) return !haveFailedLink(a, b);
  return linkOf(a, b)?.failure === null && linkOf(b, a)?.failure === null;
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
 * Chooses the largest group of serving nodes that can reach each other. In a tie, the group with the longest-serving node wins.
 * Nodes on standby join only if they can serve with every node chosen so far.
 */
function establishedSide(nodes: readonly ReachRow[]): ReachRow[] {
  const ordered = nodes.toSorted(
    (a, b) => (a.reach.rank ?? 0) - (b.reach.rank ?? 0) || Number(hasNoContact(a)) - Number(hasNoContact(b)) || (a.id < b.id ? -1 : 1),
  );
  const side: ReachRow[] = [];
  for (const tier of [ordered.filter(hasRank), ordered.filter(isStandby)])
    side.push(...largestGroup(tier.filter((node) => side.every((chosen) => canServeTogether(node, chosen)))));
  return side;
}

/**
 * The ids of the nodes that serve: the established side, with two exceptions. Nodes that lack storage are left out if another has it. A
 * side that nobody contacts gives way if a node that cannot reach it is being contacted. Leaving nodes do not count.
 */
export function servingSide(all: readonly ReachRow[]): Set<string> {
  const nodes = all.filter((node) => node.status === 'up' || isStandby(node));
  // One failed check makes a node's storage unknown. That must not bring back a node that is known to lack it.
  const hasReplacement = (node: ReachRow): boolean =>
    nodes.some(({ reach }) => reach.storage === 'ok' || (isStandby(node) && !reach.storage));
  const side = establishedSide(nodes.filter((node) => !lacksStorage(node) || !hasReplacement(node)));
  const others = nodes.filter((node) => !side.includes(node));
  const isContactedButCutOff = (node: ReachRow): boolean =>
    node.reach.contact === 'recent' && side.every((chosen) => linkOf(node, chosen)?.failure);
  return side.every(hasNoContact) && others.some(isContactedButCutOff) ? servingSide(others) : new Set(side.map(({ id }) => id));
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
    const outgoing = linkOf(node, other)?.failure;
    const incoming = linkOf(other, node)?.failure;
    return [
      ...(outgoing ? [`it cannot reach ${other.address}: ${FAILURES[outgoing]}`] : []),
      ...(incoming ? [`${other.address} cannot reach it at ${node.address}: ${FAILURES[incoming]}`] : []),
    ];
  });
}
