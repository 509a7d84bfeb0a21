import { expect, it, vi } from 'vitest';

import { privateJobId } from '#contract/jobs/private-job.ts';
import type { GatewayArgs } from '#gateway/context.ts';
import { Eraser } from '#gateway/transcription/eraser.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { JOB, Scene } from '#tests/contract/store-scene.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { createMemoryDatabase } from '#tests/support/memory-store/memory-store.ts';
import { withCluster } from '#tests/support/take-partitions.ts';

it('erases the audio of a request, and by itself the job and text that another coordinator has left', async () => {
  const scene = await Scene.open(async () => ({ ...withCluster(createMemoryDatabase().connect()), close: async () => {} }));
  const [{ store }, objects, host, id] = [scene, memoryObjects(), virtualHost(1), privateJobId(JOB)];
  const [audio, text] = [objects.keep(Buffer.from('audio')), objects.keep(Buffer.from('text'))];
  const stored = async () => (await Promise.all([objects.head(audio.sha256), objects.head(text.sha256), store.findJob(id)])).map(Boolean);
  await store.recordObjects([audio, text], 1);
  await scene.runningJob({ quorum: 1 }, { id });
  await scene.one(scene.vote(await scene.lease('a'), 'accept', { output: text, bytes: null }));
  const eraser = new Eraser({ services: { store, objects, log: logRecord() }, host } as unknown as GatewayArgs);
  eraser.start();
  eraser.erase([audio.sha256]);
  await host.advance(20_000);
  expect(await stored()).toEqual([false, true, true]);
  await scene.move(['running'], 'cancelled', id);
  await host.advance(20_000);
  await eraser.close();
  expect(await stored()).toEqual([false, false, false]);
});

it('clears the rows of a deleted job in the next pass if the database fails', async () => {
  const jobs = [{ id: 'ended', state: 'cancelled' }];
  const clearDeleted = vi.fn<(shards: number, only: string[]) => Promise<boolean>>();
  clearDeleted.mockRejectedValueOnce(new Error('the database restarts')).mockResolvedValue(false);
  const store = {
    listJobs: async () => [...jobs],
    shardsOf: async () => [],
    appendedShards: async () => [],
    deleteJobs: async () => jobs.splice(0).map(({ id }) => id),
    clearDeleted,
  };
  const eraser = new Eraser({ services: { store, log: logRecord() }, host: { clock: { wall: () => 0 } } } as unknown as GatewayArgs);
  for (let pass = 0; pass < 3; pass++) {
    eraser.erase([]);
    await eraser.close();
  }
  expect(clearDeleted.mock.calls.map(([, only]) => only)).toEqual([['ended'], ['ended']]);
});
