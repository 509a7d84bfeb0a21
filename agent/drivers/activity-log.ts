import type { Clock } from '#runtime/actor/host.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { JobRunner } from './driver.ts';

const LOG_INTERVAL_MS = 60_000;

/** Logs at most once a minute that the machine is computing, because there may be many attempts per second. */
export function logActivity(runner: JobRunner, { clock, log }: { clock: Pick<Clock, 'now'>; log: Log }): JobRunner {
  let loggedAt = Number.NEGATIVE_INFINITY;
  let finished = 0;
  return {
    async run(request) {
      const now = clock.now();
      if (now - loggedAt >= LOG_INTERVAL_MS) {
        log.info({ finished }, 'computing for the grid');
        loggedAt = now;
        finished = 0;
      }
      try {
        return await runner.run(request);
      } finally {
        finished += 1;
      }
    },
  };
}
