/**
 * The probability that a result is correct, from its voters' reputation.
 *
 * Each voter is right with its own probability `p`. Wrong results are assumed to coincide, which is the worst case of collusion. With L(G)
 * = Π p over the votes for G × Π (1 − p) over the others, and L0 = Π (1 − p) over all votes (all are wrong), the belief in G is L(G) / (L0
 * + Σ L).
 *
 * Devices of one principal count once: of their equal votes, only the most credible one is used.
 *
 * Source: Sarmenta, Sabotage-tolerance mechanisms for volunteer computing systems (2002), credibility-based voting, with the last
 * assumption made stricter.
 */

/** One vote and its weight. */
export interface WeightedVote {
  /** The vote's result. Equal results form one group. */
  readonly group: string;
  readonly principal: string;
  /** The probability that the voter is right, in (0, 1). */
  readonly p: number;
}

export interface Belief {
  readonly group: string;
  /** In (0, 1). */
  readonly belief: number;
}

interface Group {
  readonly name: string;
  right: number;
  wrong: number;
  readonly voices: { readonly principal: string; p: number }[];
}

/** The group with the highest belief, and among equals the lowest name. Null without a vote. */
export function mostBelieved(opinions: readonly WeightedVote[]): Belief | null {
  const [first] = opinions;
  if (first === undefined) return null;
  // A single vote is by far the most common case.
  if (opinions.length === 1) return { group: first.group, belief: first.p };
  const groups = grouped(opinions);
  let allWrong = 1;
  for (const group of groups) {
    for (const { p } of group.voices) {
      group.right *= p;
      group.wrong *= 1 - p;
    }
    allWrong *= group.wrong;
  }
  let sum = allWrong;
  let best: Group | null = null;
  let max = -1;
  for (const group of groups) {
    let likelihood = group.right;
    for (const other of groups) if (other !== group) likelihood *= other.wrong;
    sum += likelihood;
    if (likelihood > max || (likelihood === max && best !== null && group.name < best.name)) {
      best = group;
      max = likelihood;
    }
  }
  return best === null ? null : { group: best.name, belief: max / sum };
}

function grouped(opinions: readonly WeightedVote[]): Group[] {
  const groups: Group[] = [];
  for (const { group: name, principal, p } of opinions) {
    let group = groups.find((g) => g.name === name);
    if (group === undefined) groups.push((group = { name, right: 1, wrong: 1, voices: [] }));
    const voice = group.voices.find((v) => v.principal === principal);
    if (voice === undefined) group.voices.push({ principal, p });
    else voice.p = Math.max(voice.p, p);
  }
  return groups;
}
