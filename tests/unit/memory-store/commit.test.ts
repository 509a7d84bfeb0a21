import { expect, it } from 'vitest';

import { createMemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import type { Pace } from '#tests/support/memory-store/transaction.ts';
import { JOB, Scene, spec } from '#tests/contract/store-scene.ts';
import { takePartitions, withCluster } from '#tests/support/take-partitions.ts';

it('a commit stores refusals by one snapshot of the jobs, so a job that is created meanwhile gets none', async () => {
  const database = createMemoryDatabase();
  const scene = new Scene(withCluster(database.connect()));
  scene.epochs = await takePartitions(scene.cluster, 'a');
  await scene.runningJob({ shards: { count: 2 }, quorum: 1 });
  const leases = await scene.claim(['x']);
  await scene.move(['running'], 'cancelled');
  await scene.store.deleteJobs({ ids: [JOB] }, 0);
  while (await scene.store.clearDeleted(10));

  let rows = 0;
  const pace: Pace = async (moment) => {
    // The first locked row is the partition's, and the second is a refusal's.
    if (moment !== 'row' || (rows += 1) !== 2) return;
    await scene.store.createJob({ id: JOB, tenant: 'acme', submittedBy: 'ann', spec: spec(), at: 5_000 }, scene.epoch());
  };
  await database.connect(pace).store.commit(leases.map((lease) => scene.refuse(lease)));
  expect(await scene.store.votesOf(JOB, null)).toEqual([]);
});
