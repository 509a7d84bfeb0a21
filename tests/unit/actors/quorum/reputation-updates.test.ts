import { describe, expect, it } from 'vitest';

import type { BallotVote, Leading, ShardBallot, BallotVerdict } from '#actors/quorum/quorum.state.ts';
import { reputationUpdatesOf, type Machines } from '#actors/quorum/reputation-updates.ts';

function vote(device: string, group: string, core = false): BallotVote {
  return { device, principal: device, core, group, output: { sha256: group, size: 1 } };
}

function ballot(...votes: BallotVote[]): ShardBallot {
  return { votes, planned: votes.length, learned: false };
}

function accepted(group: string, by: BallotVerdict['by']): BallotVerdict {
  const leading: Leading = { group, output: { sha256: group, size: 1 }, belief: 1, votes: 2 };
  return { decision: 'accept', leading, by };
}

/** `mac…` devices are of another platform than the others. */
const machines: Machines = {
  platform: (device) => (device.startsWith('mac') ? 'darwin-arm64' : 'linux-x64'),
  ofPlatform: (platform) => (platform === 'darwin-arm64' ? ['mac-1', 'mac-2', 'mac-3'] : ['a', 'b', 'c']),
  wasConfirmed: () => false,
  counts: (device) => device !== 'expelled',
};
const kinds = (reputationUpdates: ReturnType<typeof reputationUpdatesOf>) =>
  reputationUpdates.map(({ device, kind }) => `${device} ${kind}`);

describe('reputation updates from peers', () => {
  it('reward agreement, and give a strike to a device that disagrees', () => {
    const reputationUpdates = reputationUpdatesOf(
      ballot(vote('a', 'x'), vote('b', 'x'), vote('c', 'y')),
      accepted('x', 'belief'),
      machines,
    );
    expect(kinds(reputationUpdates)).toEqual(['a agreed', 'b agreed', 'c strike']);
  });

  it('are absent for a single vote, an undecided shard, or one already recorded', () => {
    expect(reputationUpdatesOf(ballot(vote('a', 'x')), accepted('x', 'belief'), machines)).toEqual([]);
    const open: BallotVerdict = { ...accepted('x', 'belief'), decision: 'another' };
    expect(reputationUpdatesOf(ballot(vote('a', 'x'), vote('b', 'y')), open, machines)).toEqual([]);
    const known = { ...ballot(vote('a', 'x'), vote('b', 'x')), learned: true };
    expect(reputationUpdatesOf(known, accepted('x', 'belief'), machines)).toEqual([]);
  });

  it('skip expelled devices', () => {
    const reputationUpdates = reputationUpdatesOf(
      ballot(vote('a', 'x'), vote('b', 'x'), vote('expelled', 'y')),
      accepted('x', 'belief'),
      machines,
    );
    expect(kinds(reputationUpdates)).toEqual(['a agreed', 'b agreed']);
  });
});

describe('machines of several classes', () => {
  const of = (machineClass: string, cast: BallotVote): BallotVote => ({ ...cast, machineClass });

  it('get no reputation update from a trusted device of another class', () => {
    const votes = [of('x', vote('a', '1.0')), of('y', vote('b', '1.1')), of('y', vote('core', '1.2', true))];
    expect(kinds(reputationUpdatesOf(ballot(...votes), accepted('1.2', 'core'), machines))).toEqual(['b strike']);
  });
});

describe('a trusted device’s vote', () => {
  it('counts more than agreement, and gives a strike to a device that is wrong alone', () => {
    const reputationUpdates = reputationUpdatesOf(
      ballot(vote('a', 'x'), vote('b', 'y'), vote('core', 'x', true)),
      accepted('x', 'core'),
      machines,
    );
    expect(kinds(reputationUpdates)).toEqual(['a audited', 'b strike']);
  });

  it('updates reputation even after peers have done so', () => {
    const known = { ...ballot(vote('a', 'y'), vote('core', 'x', true)), learned: true };
    expect(kinds(reputationUpdatesOf(known, accepted('x', 'core'), machines))).toEqual(['a strike']);
  });

  it('expels devices that share a wrong result', () => {
    const reputationUpdates = reputationUpdatesOf(
      ballot(vote('a', 'y'), vote('b', 'y'), vote('core', 'x', true)),
      accepted('x', 'core'),
      machines,
    );
    expect(reputationUpdates).toEqual(
      ['a', 'b'].map((device) => ({ device, kind: 'quarantine', why: '2 devices gave the same wrong result; a trusted one disagreed' })),
    );
  });

  it('blames the driver if all devices of one platform are wrong, and no others', () => {
    const reputationUpdates = reputationUpdatesOf(
      ballot(vote('mac-1', 'y'), vote('mac-2', 'y'), vote('core', 'x', true)),
      accepted('x', 'core'),
      machines,
    );
    expect(kinds(reputationUpdates)).toEqual(['mac-1 quarantine', 'mac-2 quarantine', 'mac-3 quarantine']);
    expect(reputationUpdates[0]).toMatchObject({ why: expect.stringContaining('probable driver fault: darwin-arm64') });
  });

  it('does not expel a fleet because of two devices that merely claim its platform', () => {
    const votes = ballot(vote('mac-1', 'y'), vote('mac-2', 'y'), vote('core', 'x', true));
    const known: Machines = { ...machines, wasConfirmed: (device) => device === 'mac-3' };
    expect(kinds(reputationUpdatesOf(votes, accepted('x', 'core'), known))).toEqual(['mac-1 quarantine', 'mac-2 quarantine']);
  });

  it('does not blame the driver when a device of the platform was right, or one of another was wrong', () => {
    const right = ballot(vote('mac-1', 'y'), vote('mac-2', 'y'), vote('mac-3', 'x'), vote('core', 'x', true));
    expect(kinds(reputationUpdatesOf(right, accepted('x', 'core'), machines))).toEqual([
      'mac-3 audited',
      'mac-1 quarantine',
      'mac-2 quarantine',
    ]);
    const mixed = ballot(vote('mac-1', 'y'), vote('a', 'y'), vote('core', 'x', true));
    expect(kinds(reputationUpdatesOf(mixed, accepted('x', 'core'), machines))).toEqual(['mac-1 quarantine', 'a quarantine']);
  });
});
