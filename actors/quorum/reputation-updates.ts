import type { ReputationUpdate } from '#store/changes.ts';

import type { BallotVote, Leading, ShardBallot, BallotVerdict } from './quorum.state.ts';

/** What is known of the voting machines, to distinguish a faulty driver from deliberate cheating. */
export interface Machines {
  /** Platform of a device: operating system, processor, graphics. */
  platform(device: string): string;
  /** All devices of a platform that may run the module. */
  ofPlatform(platform: string): readonly string[];
  /** Whether other voters or a trusted device have confirmed a result of this device. */
  wasConfirmed(device: string): boolean;
  /** False for devices whose votes do not count any more. */
  counts(device: string): boolean;
}

const NO_UPDATES: readonly ReputationUpdate[] = [];

/**
 * The reputation updates from an accepted shard. Voters that agree gain a little, and those that differ get a strike. If a trusted device
 * has voted, devices that share a wrong result are quarantined, because honest errors do not coincide.
 *
 * If exactly the devices of one platform share the wrong result, its driver or compiler may be at fault, and the whole platform is
 * quarantined. Machines report their platform themselves, so this does not apply to a platform whose devices were confirmed before.
 */
export function reputationUpdatesOf(ballot: ShardBallot, verdict: BallotVerdict, machines: Machines): readonly ReputationUpdate[] {
  const { leading } = verdict;
  if (verdict.decision !== 'accept' || leading === null) return NO_UPDATES;
  // A vote from another machine class or platform than the deciding one is not comparable.
  const isAlike = ({ machineClass, platform, group }: BallotVote): boolean =>
    ballot.votes.some(
      (vote) =>
        vote.group === leading.group &&
        vote.core === (verdict.by === 'core') &&
        vote.machineClass === machineClass &&
        (vote.platform === platform || vote.group === group),
    );
  const others = ballot.votes.filter((vote) => !vote.core && machines.counts(vote.device) && isAlike(vote));
  if (verdict.by === 'core') return others.length === 0 ? NO_UPDATES : updatesAfterTrustedVote(ballot, leading, others, machines);
  if (ballot.learned || others.length < 2) return NO_UPDATES;
  return others.map((vote) =>
    vote.group === leading.group
      ? { device: vote.device, kind: 'agreed' }
      : { device: vote.device, kind: 'strike', why: `${leading.votes} more credible votes had another result` },
  );
}

function updatesAfterTrustedVote(
  ballot: ShardBallot,
  { group }: Leading,
  others: readonly BallotVote[],
  machines: Machines,
): readonly ReputationUpdate[] {
  const reputationUpdates: ReputationUpdate[] = [];
  for (const vote of others) {
    if (vote.group === group) reputationUpdates.push({ device: vote.device, kind: 'audited' });
    else if (!others.some((peer) => peer !== vote && peer.group === vote.group))
      reputationUpdates.push({ device: vote.device, kind: 'strike', why: 'a trusted device came to another result' });
  }
  for (const wrong of sharedWrong(group, others)) reputationUpdates.push(...collusionStrikes(ballot, wrong, machines));
  return reputationUpdates;
}

/** The votes for wrong results that more than one device gave. */
function sharedWrong(right: string, votes: readonly BallotVote[]): BallotVote[][] {
  const wrong = votes.filter(({ group }) => group !== right);
  return [...Map.groupBy(wrong, ({ group }) => group).values()].filter((members) => members.length > 1);
}

function collusionStrikes(ballot: ShardBallot, wrong: readonly BallotVote[], machines: Machines): readonly ReputationUpdate[] {
  const platforms = new Set(wrong.map((vote) => machines.platform(vote.device)));
  const [platform = ''] = platforms;
  const isOfPlatform = (vote: BallotVote): boolean => machines.platform(vote.device) === platform;
  const members = machines.ofPlatform(platform);
  const fault =
    platforms.size === 1 &&
    ballot.votes.every((vote) => wrong.includes(vote) || !isOfPlatform(vote)) &&
    !members.some((device) => machines.wasConfirmed(device));
  if (!fault) {
    const why = `${wrong.length} devices gave the same wrong result; a trusted one disagreed`;
    return wrong.map(({ device }) => ({ device, kind: 'quarantine', why }));
  }
  const why = `probable driver fault: ${platform} gives a result of its own, which a trusted device of another platform does not`;
  return [...new Set([...wrong.map((v) => v.device), ...members])].map((device) => ({
    device,
    kind: 'quarantine',
    why,
  }));
}
