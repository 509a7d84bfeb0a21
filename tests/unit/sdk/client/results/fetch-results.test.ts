import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { exitCodeOf } from '#bin/terminal/print.ts';
import { SHARD_STATES } from '#contract/jobs/job-states.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { writeCredentials } from '#sdk/client/credentials.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { ResultsCheck } from '#sdk/client/results/check-results.ts';
import { fetchResults } from '#sdk/client/results/fetch-results.ts';
import { receiptsIn } from '#sdk/client/results/results-folder.ts';
import { inventDevice, inventJob, type InventedJob, outputOf, receiptOf } from '#tests/support/invented-jobs.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { json, type Reply, scriptedHttp } from '#tests/support/scripted-http.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const doneJob = (name: string, shards: number): InventedJob =>
  inventJob({ name, shards, state: 'done', shardState: () => 'sealed', devices: [inventDevice(0), inventDevice(1)] });
const picture = doneJob('picture', 3);
const { id } = picture.summary;
/** The grid still has the outputs of this earlier job. */
const stillHas = ({ summary }: InventedJob) => ({ [`/api/jobs/${summary.id}/lost-outputs`]: json({ shards: [] }) });
const receiptsOf = (job: InventedJob) => Array.from(job.states, (_, index) => receiptOf(job, index));
const receipts = receiptsOf(picture);
const refOf = (bytes: Uint8Array) => ({ sha256: sha256Hex(bytes), size: bytes.length });

/** A grid that has this job, with the responses in `broken` overriding its own. */
async function gridWith(broken: Readonly<Record<string, Reply>> = {}, job = picture): Promise<ReturnType<typeof createGridClient>> {
  const of = `/api/jobs/${job.summary.id}`;
  const outputs = Array.from(job.states, (_, index) => index).map((index): [string, Reply] => [
    `${of}/shards/${index}/output`,
    (response) => void response.end(outputOf(job, index)),
  ]);
  const { url } = await scriptedHttp({
    [of]: json(job.summary),
    [`${of}/record`]: json({ observations: [], unwatched: 0 }),
    [`${of}/updates`]: json({ job: job.summary, sealed: job.summary.state === 'done' }),
    [`${of}/shards?from=0`]: json(
      Array.from(job.states, (state, shard) => ({
        shard,
        input: {},
        output: SHARD_STATES[state] === 'failed' ? null : refOf(outputOf(job, shard)),
      })),
    ),
    [`${of}/receipts`]: json(receiptsOf(job)),
    ...Object.fromEntries(outputs),
    ...broken,
  });
  return createGridClient({ url, key: 'cg_test' });
}

const cut: Reply = (response) => {
  response.writeHead(200, { 'content-length': 1_000 }).write('the first');
  setImmediate(() => response.destroy());
};

it('writes every output and the receipts, which prove exactly those', async () => {
  const folder = path.join(await temporaryFolder('results'), 'new');
  expect(await fetchResults(await gridWith(), id, folder)).toEqual({ folder, outputs: 3, receipts: 3 });
  expect((await readdir(folder)).sort()).toEqual(['receipts.json', 'shard-000000', 'shard-000001', 'shard-000002', 'shards.json']);
  expect(JSON.parse(await readFile(receiptsIn(folder), 'utf8'))).toEqual(receipts);
  await writeFile(path.join(folder, 'shard-000002'), 'forged');
  await rm(path.join(folder, 'shard-000001'));
  const check = await ResultsCheck.of(folder);
  expect(await Promise.all(receipts.map((receipt) => check.output(receipt)))).toMatchObject([
    { ok: true },
    { ok: false, detail: 'the folder has no file of this shard' },
    { ok: false, detail: 'shard-000002 is not the accepted output' },
  ]);
});

it('`results` reports progress while it works', async () => {
  const folder = await temporaryFolder('results');
  const { url } = await gridWith();
  const fetched = await runCorpgrid(['results', id, '--out', folder, '--json'], { CORPGRID_URL: url, CORPGRID_KEY: 'cg_test' });
  expect(fetched).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/^fetching output 1 of 3\n(.*\n)*fetching output 3 of 3\n$/) as string,
  });
  expect(JSON.parse(fetched.stdout)).toMatchObject({ outputs: 3 });
});

const keyFlag = ['--grid-key', receipts[0]?.manifest.gridKey ?? ''];

it('`verify` checks the files of earlier jobs too, and no file passes for the output of another', async () => {
  const folder = await temporaryFolder('results');
  const large = doneJob('large', 5);
  await fetchResults(await gridWith({}, large), large.summary.id, folder);
  await fetchResults(await gridWith(stillHas(large)), id, folder);
  const verify = async () => {
    const { code, stdout } = await runCorpgrid(['verify', folder, '--json', ...keyFlag]);
    return { code, ...JSON.parse(stdout) };
  };
  expect(await verify()).toMatchObject({ code: 0, valid: 8 });
  for (const name of ['shard-000004', 'shard-000009']) await writeFile(path.join(folder, name), 'forged');
  expect(await verify()).toMatchObject({ code: 1, invalid: 1, unproven: ['shard-000009'] });
});

it('`verify` still misses a deleted file after the download of another job', async () => {
  const folder = await temporaryFolder('results');
  const large = doneJob('large', 5);
  await fetchResults(await gridWith({}, large), large.summary.id, folder);
  await rm(path.join(folder, 'shard-000004'));
  await fetchResults(await gridWith(stillHas(large)), id, folder);
  expect(await runCorpgrid(['verify', folder, ...keyFlag])).toMatchObject({ code: 1, stdout: expect.stringContaining('has no file') });
});

it('`verify` fails without a grid key, and if a shard’s receipt and output were removed', async () => {
  const folder = await temporaryFolder('results');
  await fetchResults(await gridWith(), id, folder);
  expect(await runCorpgrid(['verify', folder])).toMatchObject({ code: 1, stdout: expect.stringContaining('add --grid-key') });
  const login = { CORPGRID_CREDENTIALS: path.join(await temporaryFolder('login'), 'credentials.json') };
  const gridOf = (gridKey = '') => ({ urls: ['http://127.0.0.1:1'], key: 'cg_test', gridKey });
  writeCredentials(login.CORPGRID_CREDENTIALS, [gridOf('0'.repeat(64))]);
  expect(await runCorpgrid(['verify', folder], login)).toMatchObject({ code: 1, stdout: expect.stringContaining('pinned grid key') });
  writeCredentials(login.CORPGRID_CREDENTIALS, [gridOf('0'.repeat(64)), gridOf(keyFlag[1])]);
  expect(await runCorpgrid(['verify', folder], login)).toMatchObject({ code: 0 });

  await writeFile(receiptsIn(folder), JSON.stringify([receipts[0], receipts[1], receipts[1]]));
  for (const name of ['shard-000002', 'shards.json']) await rm(path.join(folder, name));
  expect(await runCorpgrid(['verify', folder], login)).toMatchObject({
    code: 1,
    stdout: expect.stringContaining('1 of them have no receipt'),
  });
});

it('a broken connection leaves no partial output under its final name', async () => {
  const folder = await temporaryFolder('results');
  const client = await gridWith({ [`/api/jobs/${id}/shards/1/output`]: cut });
  const error: unknown = await fetchResults(client, id, folder).catch((thrown: unknown) => thrown);
  expect(error).toMatchObject({ code: 'UNREACHABLE', message: expect.stringContaining('the connection broke') as string });
  expect(exitCodeOf(error)).toBe(3);
  expect(await readdir(folder)).toEqual([]);
});

it('continues a download whose reports, outputs and receipts each break off once', async () => {
  const once = (then: Reply): Reply => {
    const replies = [cut];
    return (response, call) => (replies.shift() ?? then)(response, call);
  };
  const reports = Array.from(picture.states, (_, shard) => ({ shard, input: {}, output: refOf(outputOf(picture, shard)) }));
  const outputs = [(response: Parameters<Reply>[0]) => void response.destroy()];
  const client = await gridWith({
    [`/api/jobs/${id}/shards?from=0`]: once(json(reports)),
    [`/api/jobs/${id}/shards/1/output`]: (response) => (outputs.shift() ?? (() => response.end(outputOf(picture, 1))))(response),
    [`/api/jobs/${id}/receipts`]: once(json(receipts)),
  });
  const folder = await temporaryFolder('results');
  expect(await fetchResults(client, id, folder)).toEqual({ folder, outputs: 3, receipts: 3 });
  expect(JSON.parse(await readFile(receiptsIn(folder), 'utf8'))).toEqual(receipts);
});

it('a truncated or non-JSON response is not reported as an internal error', async () => {
  const page: Reply = (response) => void response.end('<!doctype html>');
  await expect((await gridWith({ '/api/jobs?limit=100': cut })).jobs()).rejects.toMatchObject({ code: 'UNREACHABLE' });
  await expect((await gridWith({ '/api/jobs?limit=100': page })).jobs()).rejects.toMatchObject({ code: 'UNREACHABLE', path: '--url' });
});

it('a file in place of the folder is not reported as an internal error', async () => {
  const file = path.join(await temporaryFolder('results'), 'file');
  await writeFile(file, 'mine');
  await expect(fetchResults(await gridWith(), id, file)).rejects.toMatchObject({
    code: 'BAD_REQUEST',
    message: `${file} exists and was not written by CorpGrid`,
  });
  expect(await readFile(file, 'utf8')).toBe('mine');
});

it('`--partial` fetches the good outputs of a failed job, and reports what is missing', async () => {
  const folder = await temporaryFolder('results');
  const failed = inventJob({
    name: 'half',
    shards: 4,
    state: 'failed',
    shardState: (index) => (index === 2 ? 'provisional' : 'failed'),
    devices: [inventDevice(0), inventDevice(1)],
  });
  const of = `/api/jobs/${failed.summary.id}`;
  const client = await gridWith(
    { [`${of}/receipts`]: (response) => void response.writeHead(404).end('{"code":"NOT_FOUND","message":"none"}') },
    failed,
  );
  await expect(fetchResults(client, failed.summary.id, folder)).rejects.toMatchObject({
    code: 'CONFLICT',
    fix: expect.stringMatching(/retry.*--partial/),
  });
  expect(await fetchResults(client, failed.summary.id, folder, { partial: true })).toEqual({
    folder,
    outputs: 1,
    receipts: 0,
    missing: 3,
  });
  expect((await readdir(folder)).sort()).toEqual(['partial.json', 'shard-000002', 'shards.json']);
  expect(JSON.parse(await readFile(path.join(folder, 'partial.json'), 'utf8'))).toMatchObject({
    state: 'failed',
    outputs: ['shard-000002'],
    missing: [0, 1, 3],
  });
  const small = doneJob('small', 1);
  await fetchResults(await gridWith(stillHas(failed), small), small.summary.id, folder);
  expect((await readdir(folder)).sort()).toEqual(['.corpgrid-earlier', 'receipts.json', 'shard-000000', 'shard-000002', 'shards.json']);
});
