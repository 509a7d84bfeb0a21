import { ASK } from '#actors/ask-deadlines.ts';

import type { JobParts } from '../job-parts.ts';

const EVERY_MS = 1_000;
/** After a restart of the coordinator, an agent needs a moment to report its attempt. */
const RECONNECT_MS = 5_000;
/** For the upload of the outputs. */
const DELIVERY_MS = 30 * 60_000;

/** Asks the agent of a session for its result until the job has ended. Calls `giveUp` if no agent has the session, or none delivers. */
export function endSession({ context, job, shards }: JobParts, giveUp: () => void): void {
  const since = context.clock.now();
  let heldAt = since;

  function ask(): void {
    context.pipe(shards.endSession(undefined, ASK), (result) => {
      const now = context.clock.now();
      if (!result.ok || result.value || job.shards.isComplete) heldAt = now;
      if (now - heldAt >= RECONNECT_MS || now - since >= DELIVERY_MS) giveUp();
      else context.after(EVERY_MS, ask);
    });
  }
  ask();
}
