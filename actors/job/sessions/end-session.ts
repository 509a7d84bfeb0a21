import { ASK } from '#actors/ask-deadlines.ts';
import { savingMs } from '#contract/exec/workspace.ts';

import type { JobParts } from '../job-parts.ts';

const ASK_INTERVAL_MS = 1_000;
/** The last report or the result of an attempt that has just ended may still be on its way. */
const SETTLE_MS = 5_000;

/** Asks the agent of an interactive session for its result until the job ends. Calls `giveUp` if no agent has it, or none delivers. */
export function endSession({ context, args, job, shards }: JobParts, giveUp: () => void): void {
  const since = context.clock.now();
  let heldAt = since;

  async function isHeld(): Promise<boolean> {
    if (await shards.endSession(undefined, ASK)) return true;
    // After an outage, the stored lease lasts for as long as the grid waits for the agent to reconnect.
    const attempts = await args.services.store.attemptsOf(job.row.id, 0);
    return attempts.some(({ state }) => state === 'leased');
  }

  function ask(): void {
    context.pipe(isHeld(), (result) => {
      const now = context.clock.now();
      if (!result.ok || result.value || job.shards.isComplete) heldAt = now;
      if (now - heldAt >= SETTLE_MS || now - since >= savingMs(job.row.spec.limits)) giveUp();
      else context.after(ASK_INTERVAL_MS, ask);
    });
  }
  ask();
}
