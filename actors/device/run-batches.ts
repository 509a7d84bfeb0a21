import type { RunCommand, ToAgent } from '#contract/agent/agent-link.ts';

import { splitBySize } from './split-by-size.ts';

/** Encodes the commands of one turn: one message per job, or one per command for an agent that does not support batches. */
export function inRunBatches(waiting: readonly RunCommand[], takesBatches: boolean): ToAgent[] {
  const batches = Map.groupBy(waiting, ({ job, module, framed }) => `${job} ${module.sha256} ${framed}`);
  return [...batches.values()].flatMap(splitBySize).flatMap((batch): readonly ToAgent[] => {
    const [first] = batch;
    if (first === undefined || !takesBatches || batch.length === 1) return batch;
    const { partition, job, kind, module, framed, limits, kernel, through, reports, codes } = first;
    const shared = {
      partition,
      job,
      kind,
      module,
      framed,
      limits,
      ...(kernel && { kernel }),
      ...(through && { through }),
      ...(reports && { reports }),
      ...(codes && { codes }),
    };
    const shards = batch.map(
      ({
        type: _t,
        partition: _p,
        job: _j,
        kind: _k,
        module: _m,
        framed: _f,
        limits: _l,
        kernel: _k2,
        through: _t2,
        reports: _r,
        codes: _c,
        ...own
      }) => own,
    );
    return [{ type: 'runs', ...shared, shards }];
  });
}
