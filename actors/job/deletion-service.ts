import type { FeedRef } from '#actors/feed/feed.protocol.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { GridError } from '#runtime/errors.ts';
import { JOBS_PER_TRANSACTION } from '#store/retention.ts';
import type { Store } from '#store/store.ts';

import { isFinal } from './job.state.ts';
import type { JobService } from './jobs.protocol.ts';
import { requireJob } from './require-job.ts';

const DELETING_MS = 5_000;

/** Deletes jobs at a user's request. */
export function createDeletionService(store: Store, feed: FeedRef, clock: Clock): Pick<JobService, 'remove' | 'removeOld'> {
  return {
    async remove(id, tenant) {
      const { state } = await requireJob(store, id, tenant);
      if (!isFinal(state)) {
        throw new GridError('CONFLICT', `job ${id} is ${state}: only finished jobs can be deleted`, { fix: 'cancel it first' });
      }
      const [gone] = await store.deleteJobs({ ids: [id] }, clock.wall());
      if (gone !== undefined) return void feed.gone([id]);
      const by = await store.neededBy(id);
      if (by !== null && (await store.findJob(by))?.spec.retryOf === id) {
        throw new GridError('CONFLICT', `job ${by} inherited results from job ${id}, and its receipts need them`, {
          fix: `delete job ${by} first`,
        });
      }
      if (by !== null) {
        throw new GridError('CONFLICT', `job ${id} is needed by job ${by}, which has not finished`, {
          fix: 'wait until that job has finished, or cancel it',
        });
      }
      throw new GridError('CONFLICT', `another operation on job ${id} is in progress`, { fix: 'try again' });
    },
    async removeOld(which) {
      let deleted = 0;
      // The deletion of a retry frees the job before it, so a short batch is not the last.
      for (const until = clock.now() + DELETING_MS; clock.now() < until;) {
        const gone = await store.deleteJobs({ ...which, limit: JOBS_PER_TRANSACTION }, clock.wall());
        // The deletion skips locked jobs, and the preview does not.
        if (gone.length === 0 && (await store.previewDeletion(which)).jobs === 0) return { jobs: deleted, hasMore: false };
        deleted += gone.length;
        if (gone.length > 0) feed.gone(gone);
      }
      return { jobs: deleted, hasMore: true };
    },
  };
}
