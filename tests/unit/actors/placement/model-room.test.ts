import { describe, expect, it } from 'vitest';

import { demandOf } from '#actors/placement/demand.ts';
import { charge, type FleetNode } from '#actors/placement/fleet-node.ts';
import { roomBlock } from '#actors/placement/hard-filters.ts';
import { assignModelHosts } from '#actors/placement/model-room.ts';
import type { Capabilities } from '#contract/agent/agent-link.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';

import { loadModel, node } from './scene.ts';

const GIB = 1024;
const GPU = { name: 'gpu', backend: 'cuda', engine: 'cuda', memoryBytes: 24 * 2 ** 30 } as const;

/** It has 16 GiB. */
function machine(name: string, more: Partial<Capabilities> = {}): FleetNode {
  return node(name, {
    cores: 16,
    slots: 16,
    kinds: ['process', 'inference'],
    access: { hosts: [], folders: [], encryptionKey: '' },
    ...more,
  });
}

/** How many shards of 2 GiB each machine takes while the grid stores one model of this size. */
function shardsOn(nodes: readonly FleetNode[], modelGiB: number, more: object = {}): number[] {
  const demand = demandOf(JobSpec.parse({ version: 1, name: 'a', run: 'true', shards: { count: 1 }, network: { grid: true }, ...more }));
  assignModelHosts(nodes, new Map([['model', modelGiB * GIB]]));
  return nodes.map((each) => {
    let shards = 0;
    for (each.freeSlots = each.slots; roomBlock(each, demand) === null; shards += 1) charge(each, demand);
    return shards;
  });
}

describe('jobs that call the grid’s models', () => {
  it('leave room for the model on one machine, which other jobs need not', () => {
    expect(shardsOn([machine('a'), machine('b')], 9)).toEqual([3, 8]);
    expect(shardsOn([machine('a'), machine('b')], 9, { network: undefined })).toEqual([8, 8]);
  });

  it('count the memory of a loaded model once', () => {
    const host = machine('a');
    loadModel(host, 9 * GIB);
    expect(shardsOn([host, machine('b')], 9)).toEqual([3, 8]);
  });

  it('stay off a machine that the model fills, unless it is the only one', () => {
    expect(shardsOn([machine('a'), machine('b')], 15)).toEqual([0, 8]);
    expect(shardsOn([machine('a')], 15)).toEqual([1]);
  });

  it('leave room where the model can be served', () => {
    expect(shardsOn([machine('a', { downloadsModels: false }), machine('b', { kinds: ['process'] }), machine('c')], 9)).toEqual([8, 8, 3]);
  });

  it('may take the main memory of a GPU server, but not the GPU that the model needs', () => {
    expect(shardsOn([machine('a'), machine('b', { gpus: [GPU] })], 9)).toEqual([8, 8]);
    const servers = ['a', 'b'].map((name) => machine(name, { gpus: [GPU] }));
    expect(shardsOn(servers, 20, { resources: { gpu: { count: 1 } } })).toEqual([0, 1]);
  });
});
