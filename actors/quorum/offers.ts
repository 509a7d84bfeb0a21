import type { OutputOffer } from '#actors/job/job-events.protocol.ts';
import { fenceText, MIB } from '#contract/primitives.ts';

import type { OutputRoom } from './output-room.ts';
import type { QuorumScope } from './quorum-scope.ts';
import { refusalOfOffer } from './vote-checks.ts';

/** Answers a device's request to upload one output, or a batch of them. */
export function createOfferHandler({ context, job, ballots, outputs }: QuorumScope, room: OutputRoom): (offer: OutputOffer) => void {
  function admit(offer: OutputOffer): boolean {
    const { fence, from } = offer;
    const reason = refusalOfOffer(offer, ballots.leases.get(fenceText(fence)), job.spec.limits.outputMiB * MIB);
    if (reason !== null) from.voteSettled({ fence, outcome: 'refused', reason });
    return reason === null;
  }

  function permitOne(offer: OutputOffer): void {
    context.pipe(outputs.permitUpload(offer.output), (result) => {
      if (!result.ok) throw result.error;
      const { hasRoom, ...permit } = result.value;
      if (hasRoom === 'never') return room.refuse(offer);
      if (!hasRoom) room.lacking(offer, context.clock.now());
      offer.from.upload({ fence: offer.fence, objects: [offer.output.sha256], ...permit });
    });
  }

  function permitBatch(offers: readonly OutputOffer[]): void {
    context.pipe(outputs.permitBatch(offers.map(({ output }) => output)), (result) => {
      if (!result.ok) throw result.error;
      // Some of the outputs may still fit, and the others are reported.
      if (result.value === null) return offers.forEach(permitOne);
      const { missing, put } = result.value;
      const { stored = [], wanted = [] } = Object.groupBy(offers, ({ output }) => (missing.includes(output) ? 'wanted' : 'stored'));
      for (const group of [stored, wanted]) {
        const [first, ...others] = group;
        const objects = group.map(({ output }) => output.sha256);
        first?.from.upload({ fence: first.fence, others: others.map(({ fence }) => fence), objects, ...(group === wanted && { put }) });
      }
    });
  }

  return ({ others, ...first }) => {
    const further = (others ?? []).map(({ fence, shard, output }) => ({ ...first, fence, index: shard, output }));
    const admitted = [first, ...further].filter(admit);
    if (others === undefined) admitted.forEach(permitOne);
    else if (admitted.length > 0) permitBatch(admitted);
  };
}
