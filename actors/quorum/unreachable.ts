import { PRIOR_A } from '#store/rules/reputation-rules.ts';

import { mostBelieved, type WeightedVote } from './belief.ts';
import { MAX_EXECUTIONS, type ShardBallot } from './quorum.state.ts';
import type { AppTrust } from './trust-registry.ts';

/** The search for the number of further devices stops here. */
const MAX_FURTHER_DEVICES = 50;

/** As `whyUnreachable`, for a shard's votes and their devices' current reputation. */
export function reasonOf({ votes }: ShardBallot, fleet: Pick<AppTrust, 'credibility' | 'votersText'>, maxError: number): string {
  const opinions = votes.flatMap(({ device, group, principal }) => {
    const p = fleet.credibility(device);
    return p === null ? [] : [{ group, principal, p }];
  });
  const voters = fleet.votersText();
  return `${whyUnreachable(opinions, maxError)}${voters === null ? '' : `; only devices ${voters} count`}`;
}

/** A message that explains why a shard cannot reach its job's confidence, and what would help. */
export function whyUnreachable(opinions: readonly WeightedVote[], maxError: number): string {
  const best = mostBelieved(opinions);
  const reached =
    best === null
      ? 'no vote counts'
      : `the best belief is ${shown(best.belief)}, by ${opinions.filter((o) => o.group === best.group).length} of ${opinions.length} votes`;
  const asked = `target unreachable: ${reached}; the job asks for ${shown(1 - maxError)}`;
  if (opinions.length >= MAX_EXECUTIONS) return `${asked}. ${MAX_EXECUTIONS} executions found no consensus: a trusted device would decide`;
  const more = furtherVotersNeeded(opinions, best?.group ?? '', maxError);
  const others = more === null ? '' : `${more} more ${more === 1 ? 'device' : 'devices'} of other owners, or `;
  return `${asked}. ${others}a trusted device would reach it`;
}

function furtherVotersNeeded(opinions: readonly WeightedVote[], group: string, maxError: number): number | null {
  const all = [...opinions];
  for (let more = 1; more <= MAX_FURTHER_DEVICES; more++) {
    all.push({ group, principal: `one more, number ${more}`, p: PRIOR_A });
    const best = mostBelieved(all);
    if (best !== null && best.group === group && best.belief >= 1 - maxError) return more;
  }
  return null;
}

function shown(probability: number): string {
  return probability > 0.99 ? probability.toFixed(6).replace(/0+$/, '') : probability.toFixed(3);
}
