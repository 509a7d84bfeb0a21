import { mkdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, vi } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import type { PackedJob } from '#sdk/client/pack-job.ts';
import { type SubmitClient, submitPacked } from '#sdk/client/submit-job.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { json, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const MODULE = path.resolve(import.meta.dirname, '../../../../examples/word-count/word-count.wasm');

it('`submit` stops the other uploads when one fails', async () => {
  const folder = await temporaryFolder('submit');
  await mkdir(path.join(folder, 'texts'));
  for (const [at, size] of [1025, 1026, 1027].entries()) await writeFile(path.join(folder, 'texts', String(at)), '1'.repeat(size - 1));
  const job = `version: 1\nname: words\nmodule: ${MODULE}\nargs: [count]\nshards: { files: { root: ./texts, shardKiB: 1 } }\n`;
  await writeFile(path.join(folder, 'job.yaml'), job);

  const offer: Reply = (response, call) => {
    const { size } = call.body as { size: number };
    const put = { method: 'PUT', url: `/objects/${size}`, headers: {} };
    json(size > 1027 ? { state: 'present' } : { state: 'missing', put })(response, call);
  };
  const endless: Reply = () => {};
  const full = json({ code: 'INTERNAL', message: 'the disk is full' }, 500);
  const { url } = await scriptedHttp({ '/api/objects': offer, '/objects/1025': endless, '/objects/1026': endless, '/objects/1027': full });
  expect(await runCorpgrid(['submit', path.join(folder, 'job.yaml')], { CORPGRID_URL: url, CORPGRID_KEY: 'cg_test' })).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('the disk is full') as string,
  });
});

it('repeats an upload and a submission that a restart of the coordinator broke off', async () => {
  const afterRestart = (then: Reply): Reply => {
    const replies: Reply[] = [(response) => void response.destroy()];
    return (response, call) => (replies.shift() ?? then)(response, call);
  };
  const { url, calls } = await scriptedHttp({
    '/api/objects': json({ state: 'missing', put: { method: 'PUT', url: '/object', headers: {} } }),
    '/object': afterRestart(json({})),
    '/api/whoami': json({}),
    '/api/jobs': afterRestart(json({ id: 'job' })),
  });
  async function* open() {
    yield Buffer.from('123');
  }
  const job = {
    id: 'job',
    spec: {},
    objects: [{ ref: { sha256: 'a', size: 3 }, open }],
    parts: [],
    leftOut: [],
    close() {},
  } as unknown as PackedJob;
  const shown: number[] = [];
  expect(await submitPacked(createGridClient({ url, key: 'cg_test' }), [job], { onBytes: (done) => shown.push(done) })).toEqual([
    { id: 'job' },
  ]);
  expect(calls.filter((call) => call.path === '/object').map(({ body }) => body)).toEqual([123, 123]);
  expect(Math.max(...shown)).toBe(3);
});

/** Submits two jobs that share an object, to a grid whose uploads the test ends. */
function submitTwoJobs() {
  const calls: string[] = [];
  const uploads = new Map<string, PromiseWithResolvers<number>>();
  const job = (id: string, hashes: string[]) =>
    ({
      id,
      objects: hashes.map((sha256) => ({ ref: { sha256, size: 1 } })),
      parts: [],
      leftOut: [],
      close: () => calls.push(`close ${id}`),
    }) as unknown as PackedJob;
  const client: SubmitClient = {
    upload({ sha256 }) {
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
  return { calls, uploads, submitted: submitPacked(client, [job('first', ['a', 'b', 'c']), job('second', ['c', 'd', 'e'])]) };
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

it('submits no job of a pipeline if an upload of a later job fails', async () => {
  const { calls, uploads, submitted } = submitTwoJobs();
  await vi.waitFor(() => expect(uploads.has('d')).toBe(true));
  for (const hash of ['a', 'b', 'c']) uploads.get(hash)?.resolve(1);
  uploads.get('d')?.reject(new Error('the disk is full'));
  await expect(submitted).rejects.toThrow('the disk is full');
  expect(calls.filter((call) => !call.startsWith('upload'))).toEqual(['close first', 'close second']);
});
