import { batchOf, type AttemptSpec, type ToAgent } from '#contract/agent/agent-link.ts';

import { splitBySize } from '../split-by-size.ts';

/** Encodes the commands of one turn: one message per job. */
export function inRunBatches(waiting: readonly AttemptSpec[]): ToAgent[] {
  const batches = Map.groupBy(waiting, ({ job, module, framed, slots }) => `${job} ${module.sha256} ${framed} ${slots}`);
  return [...batches.values()].flatMap(splitBySize).flatMap((batch): readonly ToAgent[] => {
    const [first] = batch;
    return first === undefined || batch.length === 1 ? batch : [batchOf(first, batch)];
  });
}
