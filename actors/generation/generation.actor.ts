import { defineActor } from '#runtime/actor/actor.ts';

import { AttemptReports } from './attempt-reports.ts';
import { Attempts } from './attempts.ts';
import type { GenerationArgs } from './generation-args.ts';
import { GenerationEnd } from './generation-end.ts';
import { GenerationProtocol } from './generation.protocol.ts';
import { Generation } from './generation.ts';

/**
 * One open completion; generation.state.ts describes its phases. Nothing is persisted: an agent keeps the log of each open generation with a
 * signed note (generation-note.ts), from which the next coordinator starts in `generating`.
 */
export const generationActor = defineActor({
  protocol: GenerationProtocol,
  mailbox: { capacity: 8_192 },
  start(context, args: GenerationArgs) {
    const generation = new Generation(context, args);
    const end = new GenerationEnd(generation);
    const attempts = new Attempts(generation, end);
    const reports = new AttemptReports(generation, attempts, end);
    context.after(generation.limits.totalMs, () => end.timedOut());
    attempts.start();

    return {
      replica: (found) => attempts.granted(found),
      noReplica: (error) => attempts.denied(error),
      outside: (devices) => void (attempts.outside = devices),
      queued: (pool) => attempts.queued(pool),
      gone: (ref) => attempts.gone(ref),
      preempt: () => attempts.preempt(),
      leave: (id) => attempts.leave(id, 'for any'),
      makeWay: (id) => attempts.leave(id, 'for idle'),
      back: (id) => attempts.stay(id),
      tokens: (report) => reports.tokens(report),
      values: (report) => reports.values(report),
      ending: (report) => reports.ending(report),
      ended: (report) => reports.ended(report),
      judged: ({ agree, why }) => end.judged(agree, why),
      cancel: () => end.cancel(generation.history.started > 0),
      refused: () => end.cancel(generation.completionTokens > 0),
    };
  },
});
