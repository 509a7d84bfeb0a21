import { expect, it, vi } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import { MAX_BATCH_BYTES } from '#runtime/chunks/object-batch.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { bytesObject } from '#sdk/client/pack/packed-object.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';
import { type SubmitClient, submitPacked } from '#sdk/client/submit-job.ts';
import { json, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';

const jobWith = (id: string, objects: readonly object[], close = (): unknown => undefined) =>
  ({ id, spec: {}, objects, parts: [], leftOut: [], close }) as unknown as PackedJob;

it('repeats an upload and a submission that a restart of the coordinator broke off', async () => {
  const afterRestart = (then: Reply): Reply => {
    const replies: Reply[] = [(response) => void response.destroy()];
    return (response, call) => (replies.shift() ?? then)(response, call);
  };
  const object = bytesObject(Buffer.from('123'));
  const { url, calls } = await scriptedHttp({
    '/api/objects/missing': json({ missing: [object.ref.sha256] }),
    '/api/objects/batch': afterRestart(json({})),
    '/api/whoami': json({}),
    '/api/jobs': afterRestart(json({ id: 'job' })),
  });
  const shown: number[] = [];
  const client = createGridClient({ url, key: 'cg_test' });
  expect(await submitPacked(client, [jobWith('job', [object])], { onBytes: (done) => shown.push(done) })).toEqual([{ id: 'job' }]);
  const sent = calls.filter(({ path }) => path === '/api/objects/batch').map(({ body }) => body);
  expect(sent).toEqual([expect.stringMatching(/123$/), expect.stringMatching(/123$/)]);
  expect(Math.max(...shown)).toBe(3);
});

/** Submits two jobs that share a large object, to a grid whose uploads the test ends. */
function submitTwoJobs() {
  const calls: string[] = [];
  const uploads = new Map<string, PromiseWithResolvers<number>>();
  const signals: AbortSignal[] = [];
  const job = (id: string, hashes: string[]) =>
    jobWith(
      id,
      hashes.map((sha256) => ({ ref: { sha256, size: MAX_BATCH_BYTES + 1 } })),
      () => calls.push(`close ${id}`),
    );
  const client: SubmitClient = {
    batchTransport: async () => ({
      askMissing: async (refs) => ({ missing: refs.map(({ sha256 }) => sha256) }),
      sendBatch: () => expect.unreachable(),
      recover: (failure) => Promise.reject(failure),
    }),
    upload({ sha256 }, _source, signal) {
      signals.push(signal);
      calls.push(`upload ${sha256}`);
      const upload = Promise.withResolvers<number>();
      uploads.set(sha256, upload);
      return upload.promise;
    },
    async submit({ id }) {
      calls.push(`submit ${id}`);
      await Promise.resolve();
      calls.push(`submitted ${id}`);
      return { id } as JobSummary;
    },
  };
  return { calls, uploads, signals, submitted: submitPacked(client, [job('first', ['a', 'b', 'c']), job('second', ['c', 'd', 'e'])]) };
}

it('uploads each object once, four at a time, and then submits the jobs one after the other', async () => {
  const { calls, uploads, submitted } = submitTwoJobs();
  await vi.waitFor(() => expect(uploads.has('d')).toBe(true));
  expect(calls.splice(0)).toEqual(['upload a', 'upload b', 'upload c', 'upload d']);
  for (const upload of uploads.values()) upload.resolve(1);
  await vi.waitFor(() => expect(uploads.has('e')).toBe(true));
  expect(calls.splice(0)).toEqual(['upload e']);
  uploads.get('e')?.resolve(1);
  expect(await submitted).toEqual([{ id: 'first' }, { id: 'second' }]);
  expect(calls).toEqual(['submit first', 'submitted first', 'submit second', 'submitted second', 'close first', 'close second']);
});

it('stops the other uploads when one fails', async () => {
  const { uploads, signals, submitted } = submitTwoJobs();
  await vi.waitFor(() => expect(uploads.has('d')).toBe(true));
  uploads.get('d')?.reject(new Error('the disk is full'));
  await expect(submitted).rejects.toThrow('the disk is full');
  expect(signals.map(({ aborted }) => aborted)).toEqual([true, true, true, true]);
});

it('submits no job of a pipeline if an upload of a later job fails', async () => {
  const { calls, uploads, submitted } = submitTwoJobs();
  await vi.waitFor(() => expect(uploads.has('d')).toBe(true));
  for (const hash of ['a', 'b', 'c']) uploads.get(hash)?.resolve(1);
  uploads.get('d')?.reject(new Error('the disk is full'));
  await expect(submitted).rejects.toThrow('the disk is full');
  expect(calls.filter((call) => !call.startsWith('upload'))).toEqual(['close first', 'close second']);
});
