import { JobState } from '#contract/jobs/job-states.ts';
import type { Handlers } from '#runtime/actor/actor.ts';
import { isRetryable } from '#runtime/database/connection-errors.ts';
import { isStaleEpoch } from '#store/stale-epoch.ts';

import { goneJob } from '../gone-job.ts';
import type { JobArgs } from '../job-parts.ts';
import type { JobContext } from '../job-record.ts';
import type { JobProtocol } from '../job.protocol.ts';
import { isFinal } from '../job.state.ts';

const MAX_FAILED_STARTS = 5;
const UNFINISHED = JobState.options.filter((state) => !isFinal(state));

type Start = (context: JobContext, args: JobArgs) => Promise<Handlers<typeof JobProtocol>>;

/** By job, for each coordinator's store. The counts outlive the JobsActor, which crashes when many jobs do. */
const failedStarts = new WeakMap<object, Map<string, number>>();

/** Fails a job whose stored rows crash its actor at each start. Enough such jobs would exceed the coordinator's restart limit. */
export function failingAfterCrashes(start: Start): Start {
  return async (context, args) => {
    const { job, epoch, services } = args;
    const counts = failedStarts.get(services.store) ?? new Map<string, number>();
    failedStarts.set(services.store, counts);
    try {
      const handlers = await start(context, args);
      counts.delete(job);
      return handlers;
    } catch (error) {
      // Errors of the database, the object store and the system have a code, and are not the job's fault.
      if (!(error instanceof Error) || 'code' in error || isRetryable(error) || isStaleEpoch(error)) throw error;
      const count = (counts.get(job) ?? 0) + 1;
      counts.set(job, count);
      if (count < MAX_FAILED_STARTS) throw error;
      const message = `the coordinator crashed ${count} times while it loaded this job: ${error.message.slice(0, 500)}`;
      await services.store.moveJob(job, epoch, UNFINISHED, 'failed', message, context.clock.wall(), { message });
      counts.delete(job);
      context.stop();
      return goneJob(job);
    }
  };
}
