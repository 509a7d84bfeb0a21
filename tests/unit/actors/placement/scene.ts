import { demandOf } from '#actors/placement/demand.ts';
import { fleetNode, type FleetNode } from '#actors/placement/fleet-node.ts';
import type { PlaceableJob } from '#actors/placement/job-order.ts';
import { PlacementState } from '#actors/placement/placement.state.ts';
import { addClaim, type ResourceClaim } from '#actors/services/scheduling/machine-ledger.ts';
import type { Capabilities } from '#contract/agent/agent-link.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { LEVEL } from '#contract/level.ts';
import type { Assignment, Candidate, Lease } from '#store/claims.ts';

export const FINE: Vitals = { power: 'mains', owner: 'unwatched', celsius: null, diskFreeBytes: null, gpuUsedBytes: [] };

export function node(device: string, capabilities: Partial<Capabilities> = {}, vitals: Partial<Vitals> = {}): FleetNode {
  const machine: Capabilities = {
    agentVersion: '1',
    level: LEVEL,
    hostname: device,
    os: 'linux',
    arch: 'x64',
    cores: 4,
    memoryBytes: 16 * 2 ** 30,
    slots: 4,
    kinds: ['wasm'],
    gpus: [],
    models: [],
    ...capabilities,
  };
  return fleetNode({ device, capabilities: machine, vitals: { ...FINE, ...vitals } });
}

export function loadModel({ ledger }: FleetNode, memoryMiB: number): ResourceClaim {
  return addClaim(ledger, { cores: 0, diskMiB: 0, memoryMiB, gpus: [], model: { name: 'model', words: 'a model', givesWayTo: [] } });
}

type SpecInput = Partial<Record<'args' | 'resources' | 'constraints' | 'limits' | 'trust', unknown>>;

export function job(id: string, spec: SpecInput = {}, options: Partial<PlaceableJob> = {}): PlaceableJob {
  const parsed = JobSpec.parse({
    version: 1,
    name: id,
    kind: 'wasm',
    module: { sha256: '0'.repeat(64), size: 1 },
    shards: { count: 1 },
    ...spec,
  });
  return { job: id, tenant: 'default', person: 'ann', priority: 0, submittedAt: 0, deadlineAt: null, demand: demandOf(parsed), ...options };
}

let shardIds = 0;

export function candidate(of: string, wanted = 1, barred: string[] = []): Candidate {
  const shardId = (shardIds += 1);
  return { shardId, job: of, partition: 0, index: shardId, wanted, priority: 0, barred };
}

export function stateOf(...nodes: FleetNode[]): PlacementState {
  const state = new PlacementState();
  for (const one of nodes) state.addNode(one);
  return state;
}

let seq = 0;

/** The leases that a store would create from these assignments. */
export function leasesOf(candidates: readonly Candidate[], assignments: readonly Assignment[]): Lease[] {
  return assignments.map(({ shardId, device }) => {
    const of = candidates.find((c) => c.shardId === shardId) ?? candidate('?');
    return { fence: { epoch: 1, seq: (seq += 1) }, job: of.job, partition: 0, shardId, index: of.index, device };
  });
}
