import { expect, it } from 'vitest';

import { JobRecord, type JobRecordOptions } from '#actors/job/job-record.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import type { ActiveJob } from '#store/rows.ts';

it('does not give the client of an open job a new line for every restart', async () => {
  const host = virtualHost(1);
  const job = new JobRecord({ job: {}, states: new Uint8Array() } as ActiveJob, { context: { clock: host.clock } } as JobRecordOptions);
  const lines = new Set<string | undefined>();
  for (let restarts = 1; restarts <= 100; restarts++) {
    job.interruptions.sums = { restarts, suspended: 0, requeued: 0, copies: 0, lostSeconds: 0, suspendedSeconds: 0 };
    lines.add(job.notes(restarts === 100).notes?.join());
    await host.advance(1_000);
  }
  expect([...lines]).toEqual(['1 restart', '2 restarts', '62 restarts', '100 restarts']);
});
