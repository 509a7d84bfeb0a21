import { HEADROOM } from '#actors/services/scheduling/memory.ts';
import type { Handlers } from '#runtime/actor/actor.ts';

import { type Demand, demandOf } from './demand.ts';
import { explainBlocks } from './explain-blocks.ts';
import type { FleetNode } from './fleet-node.ts';
import { hasRoomAlone, memoryOffers, eligibilityBlock } from './hard-filters.ts';
import { usageByJob } from './job-usage.ts';
import { nodeLedger } from './node-ledger.ts';
import type { PlacementProtocol } from './placement.protocol.ts';
import type { PlacementState } from './placement.state.ts';

type Question = 'memoryOffers' | 'jobUsage' | 'pauses' | 'ledgers' | 'completeLedgers' | 'attemptCounts' | 'suitableDevices' | 'blocks';

/** The handlers of the messages that only read placement's state. */
export function questions(placement: PlacementState, wall: () => number): Pick<Handlers<typeof PlacementProtocol>, Question> {
  return {
    memoryOffers: ({ spec, tenant }) => memoryOffers(placement.nodes.values(), demandOf(spec, tenant), HEADROOM),
    jobUsage: () => usageByJob(placement.held.all()),
    pauses: (device) => placement.reputations.pauses(device, placement.jobs, wall()),
    ledgers: (device) => [...placement.nodes.values()].filter((node) => device === undefined || node.device === device).map(nodeLedger),
    completeLedgers: () => [...placement.nodes.values()].map(nodeLedger),
    attemptCounts() {
      const held = placement.held.countByJob();
      return new Map(Array.from(placement.jobs.keys(), (job) => [job, held.get(job) ?? 0]));
    },
    suitableDevices({ spec, tenant }) {
      const demand = demandOf(spec, tenant);
      return ableNodes(placement, demand, wall()).flatMap((node) => (hasRoomAlone(node, demand) ? node.device : []));
    },
    blocks: (question) => explainBlocks(placement, question, wall()),
  };
}

function ableNodes({ nodes }: PlacementState, demand: Demand, at: number): FleetNode[] {
  return [...nodes.values()].filter((node) => eligibilityBlock(node, demand, undefined, at) === null);
}
