import type { SweepOrder, SweepReport } from '#contract/api/sweep-report.ts';
import { ask, protocol } from '#runtime/actor/protocol.ts';
import type { Ref } from '#runtime/actor/ref.ts';

/** Keeps house: objects that nobody wants are deleted when it is due, by one coordinator. */
export const RetentionProtocol = protocol('keeper', {
  /** Now, whenever it is due. Refuses with CONFLICT while a sweep is under way. */
  sweep: ask<SweepOrder, SweepReport>(),
});
export type RetentionRef = Ref<typeof RetentionProtocol>;
