import type { SweepOrder, SweepReport } from '#contract/api/upkeep/sweep-report.ts';
import { ask, protocol } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';

/** No sweep runs if this machine's clock differs more from the database's, because a wrong clock could make everything look expired. */
export const MAX_SKEW_MS = 3_600_000;

/** Retention: one coordinator periodically deletes unused objects. */
export const RetentionProtocol = protocol('keeper', {
  /** Sweeps now, even if none is due. Refuses with CONFLICT while a sweep is running. */
  sweep: ask<SweepOrder, SweepReport>(),
});
export type RetentionRef = Ref<typeof RetentionProtocol>;
