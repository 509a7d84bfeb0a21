import { describe, expect, it } from 'vitest';

import { PlacementState } from '#actors/placement/placement.state.ts';

import { candidate, job, node } from './scene.ts';
import { CAPABILITIES } from '#tests/contract/store-scene.ts';

const NOW = { at: 0, random: () => 0 };
const ALIKE = { trust: { quorum: 2, homogeneous: 'cpu' } };

function stateOf(machines: Record<string, string | undefined>): PlacementState {
  const state = new PlacementState();
  for (const [id, cpu] of Object.entries(machines)) state.addNode(node(id, cpu === undefined ? {} : { cpu }));
  state.openJob(job('j', ALIKE));
  return state;
}

describe('a job whose shards are bound to one machine class', () => {
  it('gets all attempts of a shard in one class, and none where too few could check each other', () => {
    const state = stateOf({ a: 'mac', b: 'intel', c: 'amd', d: 'intel', e: 'amd', f: undefined });
    const shards = Array.from({ length: 8 }, () => candidate('j', 2));
    const placed = Map.groupBy(state.place(shards, NOW), ({ shardId }) => shardId);
    expect(placed.size).toBe(8);
    const pairs = new Set(
      [...placed.values()].map((pair) =>
        pair
          .map(({ device }) => device)
          .sort()
          .join(''),
      ),
    );
    expect([...pairs].sort()).toEqual(['bd', 'ce']);
    const reasons = state.blocks(job('j', ALIKE), 0);
    expect([reasons[0], reasons[5]]).toEqual(['class', 'class']);
  });

  it('counts only eligible machines, not a second one on battery', () => {
    const state = stateOf({ a: 'mac', b: 'intel', c: 'intel' });
    state.addNode(node('d', { cpu: 'mac' }, { power: 'battery' }));
    expect(state.blocks(job('j', ALIKE), 0)).toEqual(['class', null, null, 'power']);
  });

  it('counts machines of other coordinators, and lets one that is alone in the grid begin', () => {
    const state = stateOf({ a: 'mac' });
    expect(state.blocks(job('j', ALIKE), 0)).toEqual([null]);
    const capabilities = { ...CAPABILITIES, cpu: 'mac' };
    const other = { id: 'z', state: 'present' as const };
    state.record.read([
      { ...other, capabilities: { ...capabilities, cpu: 'intel' } },
      { id: 'a', state: 'present', capabilities },
    ]);
    expect(state.blocks(job('j', ALIKE), 0)).toEqual(['class']);
    state.record.read([
      { ...other, capabilities },
      { id: 'a', state: 'present', capabilities },
    ]);
    expect(state.blocks(job('j', ALIKE), 0)).toEqual([null]);
  });

  it('is not blocked by a machine that only serves models', () => {
    const state = stateOf({ a: 'mac' });
    state.addNode(node('models', { cpu: 'intel', kinds: ['inference'], slots: 0 }));
    expect(state.blocks(job('j', ALIKE), 0)).toEqual([null, 'kind']);
    const capabilities = { ...CAPABILITIES, cpu: 'mac' };
    state.record.read([
      { id: 'a', state: 'present', capabilities },
      { id: 'z', state: 'present', capabilities: { ...capabilities, kinds: ['inference'] } },
    ]);
    expect(state.blocks(job('j', ALIKE), 0)).toEqual([null, 'kind']);
  });

  it('requests no more than the store allows once a shard has started', () => {
    const state = stateOf({ a: 'mac', b: 'intel', c: 'intel' });
    // Its other vote is there: the store bars all machines of other classes.
    expect(state.place([candidate('j', 1, ['gone', 'b', 'c'])], NOW).map(({ device }) => device)).toEqual(['a']);
    expect(state.blocks(job('j', ALIKE), 0, { devices: new Set(), sites: new Set(), alike: { by: 'cpu', classes: new Set() } })).toEqual([
      'class',
      'class',
      'class',
    ]);
  });
});
