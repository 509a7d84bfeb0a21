import { expect, it } from 'vitest';

import type { JobService } from '#actors/job/jobs.protocol.ts';
import { guardJobService } from '#coordinator/guard-job-service.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { partitionOf } from '#store/rules/partition.ts';

const ID = 'c0ffee00-0000-4000-8000-000000000001';

it.each([
  { what: 'waits until its partition has an owner', isOwned: true },
  { what: 'is refused when no owner appears', isOwned: false },
])('a job that is submitted while the coordinator starts $what', async ({ isOwned }) => {
  const host = virtualHost(1);
  const epochs = new Map<number, number>();
  const hadOwner: boolean[] = [];
  const service = { submit: async () => void hadOwner.push(epochs.size > 0) } as unknown as JobService; // only this method is called
  const guarded = guardJobService(service, { host, epochs, diskFull: async () => null });
  const submitted = guarded.submit(...([{ id: ID }] as unknown as Parameters<JobService['submit']>));
  await host.advance(3_000);
  expect(hadOwner).toEqual([]);
  if (isOwned) epochs.set(partitionOf(ID), 1);
  await host.advance(isOwned ? 20 : 7_000);
  await submitted;
  expect(hadOwner).toEqual([isOwned]);
});
