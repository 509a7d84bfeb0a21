import { type Distribution, type Filters, isDrawnById, logitChanges } from '../../token-sampler.ts';

/**
 * The deviation of a token: by how much another machine's logits would have to differ from these for the sampler to choose it. It is 0 for
 * the token that the sampler chooses here. The same model on another machine, with other threads or in another batch, sums in another order
 * and differs in the fifth digit. Another model, quantization or prompt, or a forged token, differs in the first.
 */

/** A deviation that no rounding difference can explain. */
export const MAX_DEVIATION = 100;
/** The number of candidates by which a filter's cutoff may differ on another machine. */
const CUTOFF_SLACK = 3;
/** The smallest positive float32. */
const MIN_PROBABILITY = 2 ** -149;

export interface Candidate {
  readonly token: number;
  readonly logit: number;
}

/** All candidate tokens, likeliest first, with ties ordered by id. Banned tokens are included, because a grammar may allow no others. */
export function candidatesOf(raw: Distribution, filters: Filters, counts: ReadonlyMap<number, number>): Candidate[] {
  const changes = logitChanges(filters, counts);
  const found: Candidate[] = [];
  for (const [token, probability] of raw) {
    const change = changes.get(token) ?? 0;
    // A token whose probability underflowed may be the only one that a grammar allows. With a positive bias it is dropped, because its true
    // logit is unknown.
    if (probability > 0 || change <= 0) found.push({ token, logit: Math.log(Math.max(probability, MIN_PROBABILITY)) + change });
  }
  return found.sort((a, b) => b.logit - a.logit || a.token - b.token);
}

/** @param at the sampler's random number in [0, 1) */
export function deviationOf(sorted: readonly Candidate[], token: number, filters: Filters, at: number): number {
  const place = sorted.findIndex((candidate) => candidate.token === token);
  const own = sorted[place];
  const top = sorted[0];
  if (own === undefined || top === undefined) return MAX_DEVIATION;
  if (filters.temperature === 0) return Math.min(MAX_DEVIATION, top.logit - own.logit);
  const byId = isDrawnById(filters);
  let least = MAX_DEVIATION;
  for (const { end, cost } of endsOf(sorted, filters)) {
    if (cost >= least) continue;
    // In a draw by id, rounding cannot change the order of the tokens.
    const drawn = byId ? Math.min(place, end - 1) : drawnAt(sorted, end, filters.temperature, at);
    // Try the token at its own rank, and at the drawn rank, to which a reordering of near ties could move it.
    for (const to of new Set([Math.min(place, end - 1), drawn])) {
      const moved = Math.abs(own.logit - (sorted[to]?.logit ?? own.logit)) / 2;
      const missed = distance(sorted, { place, to, end, byId }, filters.temperature, at);
      least = Math.min(least, Math.max(cost, moved, missed));
    }
  }
  return least;
}

/**
 * The nearest matching candidate on each side of the drawn token, in the order of the draw. In a large vocabulary, a draw often falls among
 * unlikely tokens, where the smallest difference moves it to a neighbour.
 */
export function besideDraw(
  sorted: readonly Candidate[],
  drawn: number | null,
  filters: Filters,
  matches: (candidate: Candidate) => boolean,
): Candidate[] {
  const order = isDrawnById(filters) ? sorted.toSorted((a, b) => a.token - b.token) : sorted;
  const at = order.findIndex(({ token }) => token === drawn);
  return at < 0 ? [] : [order.slice(0, at).findLast(matches) ?? [], order.slice(at + 1).find(matches) ?? []].flat();
}

/** The possible cutoffs of top-k, top-p and min-p, each with the change of logits that it would need. */
function endsOf(sorted: readonly Candidate[], { topK = 0, topP, minP = 0 }: Filters): { end: number; cost: number }[] {
  const max = topK > 0 ? Math.min(topK, sorted.length) : sorted.length;
  const top = sorted[0]?.logit ?? 0;
  const masses: number[] = [];
  let sum = 0;
  for (let i = 0; i < max; i++) masses.push((sum += Math.exp((sorted[i]?.logit ?? 0) - top)));
  const crossing = topP < 1 ? masses.findIndex((mass) => mass / sum >= topP) : -1;
  const byMass = crossing < 0 ? max : crossing + 1;
  const floor = minP > 0 ? top + Math.log(minP) : Number.NEGATIVE_INFINITY;
  let byFloor = max;
  while (byFloor > 1 && (sorted[byFloor - 1]?.logit ?? 0) < floor) byFloor -= 1;

  const usual = Math.min(byMass, byFloor);
  const ends = [{ end: usual, cost: 0 }];
  const massCost = (kept: number): number => Math.abs(logOdds((masses[kept - 1] ?? sum) / sum) - logOdds(topP)) / 2;
  const floorCost = (index: number): number => Math.abs((sorted[index]?.logit ?? 0) - floor) / 2;
  for (let end = Math.max(1, usual - CUTOFF_SLACK); end <= Math.min(max, usual + CUTOFF_SLACK); end++) {
    if (end < usual)
      ends.push({ end, cost: Math.min(topP < 1 ? massCost(end) : MAX_DEVIATION, minP > 0 ? floorCost(end) : MAX_DEVIATION) });
    if (end > usual) ends.push({ end, cost: Math.max(byMass < end ? massCost(end - 1) : 0, byFloor < end ? floorCost(end - 1) : 0) });
  }
  return ends.sort((a, b) => a.cost - b.cost);
}

function drawnAt(sorted: readonly Candidate[], end: number, temperature: number, at: number): number {
  const top = sorted[0]?.logit ?? 0;
  const weight = (i: number): number => Math.exp(((sorted[i]?.logit ?? 0) - top) / temperature);
  let total = 0;
  for (let i = 0; i < end; i++) total += weight(i);
  let rest = at * total;
  for (let i = 0; i < end; i++) if ((rest -= weight(i)) <= 0) return i;
  return end - 1;
}

/**
 * The distance in logits between the random number and the token's probability interval, with the token at rank `to` among the first `end`
 * candidates, or ordered by id.
 */
function distance(
  sorted: readonly Candidate[],
  { place, to, end, byId }: { place: number; to: number; end: number; byId: boolean },
  temperature: number,
  at: number,
): number {
  const top = sorted[0]?.logit ?? 0;
  const id = sorted[place]?.token ?? 0;
  let before = 0;
  let others = 0;
  let seen = 0;
  for (let i = 0; seen < end - 1 && i < sorted.length; i++) {
    if (i === place) continue;
    const weight = Math.exp(((sorted[i]?.logit ?? 0) - top) / temperature);
    if (byId ? (sorted[i]?.token ?? 0) < id : seen < to) before += weight;
    others += weight;
    seen += 1;
  }
  // The only candidate wins every draw. Its own weight may have underflowed, which would make its share NaN.
  if (others === 0) return 0;
  const own = Math.exp(((sorted[place]?.logit ?? 0) - top) / temperature);
  const total = others + own;
  const low = before / total;
  const high = (before + own) / total;
  if (at >= low && at <= high) return 0;
  return Math.min(MAX_DEVIATION, (temperature * Math.abs(logOdds(at) - logOdds(at < low ? low : high))) / 2);
}

function logOdds(share: number): number {
  const inside = Math.min(1 - 1e-12, Math.max(1e-12, share));
  return Math.log(inside / (1 - inside));
}
