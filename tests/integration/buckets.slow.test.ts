import { readdir, readFile, rm, utimes, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { text as textOf } from 'node:stream/consumers';

import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished } from 'vitest';

import type { JobSummary } from '#contract/api/live.ts';
import { importedName } from '#contract/jobs/results-layout.ts';
import { MIB } from '#contract/primitives.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { objectFile } from '#runtime/objects/disk-reader.ts';
import { connect } from '#sdk/index.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { type GarageServer, startGarage } from '#tests/support/garage-server.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { type S3Front, startS3Front } from '#tests/support/s3-front.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';
import { around, expectSameOutput, filesOf, LIST } from '#tests/support/thresholds/comparisons.ts';
import { userFolder } from '#tests/support/user-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Jobs that read from and write to a real S3 server. */

let garage: GarageServer;
let front: S3Front;
let grid: Grid;

beforeAll(async () => {
  garage = await startGarage();
  front = await startS3Front(garage);
  const { accessKeyId, secretAccessKey } = garage.settings;
  // The coordinator's own keys would open the bucket.
  const own = { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey, AWS_EC2_METADATA_DISABLED: 'true' };
  grid = await startGrid({ environment: { CORPGRID_BUCKET_HOSTS: front.target, ...own } });
  await grid.startAgent('one', { slots: 2 });
  await grid.client.setTenant('default', { allowHosts: [front.target] });
  await grid.client.setSecret('s3:grid', front.secret());
  await front.put({ 'in/a.txt': 'a\n', 'in/b c.txt': 'b\n', 'in/empty.txt': '', 'in/other.csv': 'x', 'ref/head': 'head\n' });
});
afterAll(async () => {
  front.close();
  await Promise.all([endWithoutLeak(grid), garage.end()]);
});
beforeEach(() => void Object.assign(front, { lines: [], intercept: () => false }));

const sdk = () => connect({ url: grid.url, key: grid.adminKey });
const requests = (method: string, prefix: string): string[] =>
  front.lines.filter((line) => line.startsWith(`${method} /grid/${prefix}`)).map((line) => line.replace(/^\w+ \/grid\/|\?.*/g, ''));
const INDEX = { 'shards.json': expect.any(String) };

it('reads and writes a bucket without the submitter’s machine, and its receipts name the bytes', async () => {
  const { folder, corpgrid } = await userFolder(grid);
  const flags = ['--each', 's3://grid/in/*.txt', '--input', 's3://grid/ref', '--output', '*.out', '--out', 's3://grid/first', '--json'];
  const ran = await corpgrid('run', ...flags, '--', 'sh', '-c', 'cat ref/head {file} > {stem}.out');
  expect(ran).toMatchObject({ code: 0, stderr: expect.stringContaining('its results are in s3://grid/first/') });
  expect(await front.texts('first/')).toEqual({ 'a.out': 'head\na\n', 'b c.out': 'head\nb\n', 'empty.out': 'head\n', ...INDEX });
  expect(requests('PUT', '').at(-1)).toBe('first/shards.json');
  expect(await readdir(folder)).toEqual([]);

  const { id } = JSON.parse(ran.stdout) as JobSummary;
  await corpgrid('results', id, '--out', 'here');
  const list = path.join(folder, 'here', importedName(id));
  const text = await readFile(list, 'utf8');
  expect(JSON.parse(text)).toMatchObject([
    { url: 's3://grid/in/a.txt', size: 2, sha256: sha256Hex(Buffer.from('a\n')), etag: expect.any(String) },
    ...['in/b c.txt', 'in/empty.txt', 'ref/head'].map((key) => ({ url: `s3://grid/${key}` })),
  ]);
  expect(await grid.client.receipts(id)).toMatchObject([{ manifest: { imported: { sha256: sha256Hex(Buffer.from(text)) } } }, {}, {}]);
  expect(await corpgrid('verify', 'here', '--grid-key', grid.gridKey)).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('objects read from buckets'),
  });
  await writeFile(list, text.replace('a.txt', 'z.txt'));
  expect((await corpgrid('verify', 'here', '--grid-key', grid.gridKey)).code).toBe(1);
});

it('exports the intact outputs, and names the lost ones', async () => {
  const { corpgrid } = await userFolder(grid);
  // The last is larger than what the coordinator checks before it reads.
  const command = ['sh', '-c', 'yes {index} | head -c $(({index} * 9000)) > {index}.bin'];
  const { id } = JSON.parse(
    (await corpgrid('run', '--array', '1-3,600', '--output', '*.bin', '--json', '--', ...command)).stdout,
  ) as JobSummary;
  const [removed = '', small = '', , large = ''] = (await grid.client.outputs(id)).map(({ ref }) =>
    objectFile(path.join(grid.folder, 'data/objects'), ref.sha256),
  );
  await rm(removed);
  for (const file of [small, large]) await writeFile(file, (await readFile(file)).fill(0, 5_000, 5_100));
  const exported = await corpgrid('results', id, '--out', 's3://grid/lossy');
  expect(exported.stderr).toMatch(/lost the outputs of shards 0, 1, 3, and s3:..grid.lossy. has the others[^]*retry/);
  expect(exported.code).not.toBe(0);
  expect(await front.texts('lossy/')).toEqual({ '3.bin': '3\n'.repeat(13_500), ...INDEX });
});

it('writes and reads files on both sides of each threshold', async () => {
  const sizes = around('bucket');
  const [small, largest] = [Math.min(...sizes), Math.max(...sizes)];
  const files = filesOf([0, ...sizes, ...Array.from({ length: largest / small + 1 }, () => small)]);
  const remote = `corpgrid run --no-workdir --input in --output in --out s3://grid/sizes -- touch in/*/f
    corpgrid run --no-workdir --input s3://grid/sizes/in -- sh -c 'cd sizes; ${LIST}'`;
  await expectSameOutput(grid, files, remote, LIST);
});

it('gives a bucket’s keys to no job and no device', async () => {
  const client = await sdk();
  await expect(client.run({ run: 'true', workdir: false, secrets: ['s3:grid'] })).rejects.toThrow('expected a variable name');
  const job = await client.run({ run: 'env; cat ref/head', workdir: false, inputs: 's3://grid/ref/head' });
  const seen = [
    await (await job.results())[0]?.text(),
    JSON.stringify([await grid.client.jobSpec(job.id), await job.receipts()]),
    grid.coordinator.output(),
  ];
  expect(seen[0]).toMatch(/head\n$/);
  for (const entry of await readdir(grid.folder, { recursive: true, withFileTypes: true }))
    if (entry.isFile() && !entry.parentPath.startsWith(path.join(grid.folder, 'data')))
      seen.push(await readFile(path.join(entry.parentPath, entry.name), 'latin1').catch(() => ''));
  expect(seen.length).toBeGreaterThan(3);
  for (const key of [garage.settings.accessKeyId, garage.settings.secretAccessKey]) expect(seen.join().includes(key)).toBe(false);
});

it('lists the bucket again for each run of a stored spec, and reads only what has changed', async () => {
  await front.put({ 'daily/1': 'one', 'daily/2': 'two' });
  const client = await sdk();
  const first = await client.run({
    run: ['cat', '{file}'],
    workdir: false,
    cache: true,
    shards: { each: 's3://grid/daily/*' },
    out: 's3://grid/days/',
  });
  expect(await first.wait()).toMatchObject({ state: 'done', reasons: [] });
  await front.put({ 'daily/2': 'TWO', 'daily/3': 'three' });
  front.lines.length = 0;
  const id = crypto.randomUUID();
  const again = { id, spec: await grid.client.jobSpec(first.id) };
  await grid.client.submit(again);
  expect(await (await client.jobs.get(id)).wait()).toMatchObject({ state: 'done', shards: 3, reused: 1 });
  expect(requests('GET', 'daily/').sort()).toEqual(['daily/2', 'daily/3']);
  expect(await front.texts('days/')).toEqual({ 'shard-000000': 'one', 'shard-000001': 'TWO', 'shard-000002': 'three', ...INDEX });
  expect((await grid.client.submit(again)).id).toBe(id);
});

it('writes only the accepted results, and a retry adds the rest from the bytes that were read first', async () => {
  await front.put({ 'some/good': '1', 'some/bad': '2' });
  const client = await sdk();
  const run = 'cat {file} > {name}.out; cp {name}.out same; test {name} = good || test "$OMP_NUM_THREADS" = 2';
  const job = await client.run({
    run,
    workdir: false,
    shards: { each: 's3://grid/some/*' },
    outputs: ['*.out', 'same'],
    out: 's3://grid/partly',
  });
  expect((await job.wait()).reasons[0]?.reason).toContain('the results of the other shards are in s3://grid/partly/');
  expect(await front.texts('partly/')).toEqual({ 'good.out': '1', same: '1', ...INDEX });
  await front.put({ 'some/bad': 'changed' });
  expect((await (await job.retry({ failed: true, resources: { cores: 2 } })).wait()).state).toBe('done');
  expect(await front.texts('partly/')).toMatchObject({
    'good.out': '1',
    'bad.out': '2',
    'shard-000000/same': '2',
    'shard-000001/same': '1',
  });
});

it('writes nothing if a key is taken, and keeps the results for another prefix', async () => {
  await front.put({ 'taken/b': 'theirs' });
  const { corpgrid } = await userFolder(grid);
  const ran = await corpgrid(
    'run',
    '--name',
    'taken',
    '--output',
    '[ab]',
    '--out',
    's3://grid/taken/',
    '--',
    'sh',
    '-c',
    'echo 1 | tee a > b',
  );
  expect(ran).toMatchObject({ code: 1, stderr: expect.stringContaining('s3://grid/taken/b exists, and CorpGrid did not write it') });
  expect(await front.texts('taken/')).toEqual({ b: 'theirs' });
  expect(await corpgrid('results', 'taken', '--out', 's3://grid/free')).toMatchObject({
    code: 0,
    stdout: '2 files (4 B) in s3://grid/free/\n',
  });
  expect((await corpgrid('retry', 'taken', '--failed', '--out', 's3://grid/again')).code).toBe(0);
  for (const prefix of ['free/', 'again/']) expect(await front.texts(prefix)).toEqual({ a: '1\n', b: '1\n', ...INDEX });
});

it('runs a pipeline from a bucket to a bucket', async () => {
  await front.put({ 'sets/x/1': '1', 'sets/x/2': '2', 'sets/y/1': '3' });
  const jobs = {
    join: { run: 'cat {file}/* > {name}.all', shards: { each: 's3://grid/sets/*/' }, inputs: 's3://grid/sets/', outputs: '*.all' },
    report: { run: 'cat ref/head *.all > report', from: 'join', inputs: 's3://grid/ref/head', outputs: 'report' },
    count: { run: 'wc -c < {file}', from: 'join', shards: { each: '*.all' }, inputs: 's3://grid/ref/' },
  };
  const { corpgrid } = await userFolder(grid, { 'job.json': JSON.stringify({ version: 1, jobs }) });
  const ran = await corpgrid('submit', 'job.json', '--out', 's3://grid/steps');
  expect(ran).toMatchObject({ code: 0, stderr: expect.stringContaining('results of report: s3://grid/steps/report/') });
  expect(await front.texts('steps/')).toMatchObject({
    'report/report': 'head\n123',
    'count/shard-000000': '2\n',
    'count/shard-000001': '1\n',
  });
});

it('names the results of an earlier job, and deletes them only on request', async () => {
  const { corpgrid } = await userFolder(grid);
  const run = async (script: string, ...flags: string[]) =>
    (await corpgrid('run', '--name', 'night', '--output', '*.html', '--out', 's3://grid/night', ...flags, '--', 'sh', '-c', script)).stderr;
  const names = async () => Object.keys(await front.texts('night/')).join(' ');
  const types = new Set<unknown>();
  front.intercept = ({ line, incoming }) => line.startsWith('PUT') && (types.add(incoming.headers['content-type']), false);
  expect(await run('echo 1 | tee a.html b.html > c.html')).not.toContain('warning');
  expect([...types]).toEqual(['text/html', 'application/json']);
  await front.put({ 'night/c.html': 'theirs' });
  expect(await run('echo 2 > d.html')).toContain('still holds files of earlier jobs: a.html, b.html.');
  const empty = await run('true', '--prune');
  expect(empty).toContain('only shards.json was written');
  expect(empty).not.toContain('its results are in');
  expect(await names()).toBe('a.html b.html c.html d.html shards.json');
  expect(await run('echo 3 > e.html', '--prune', '--input', 's3://grid/night/a.html')).not.toContain('warning');
  expect(await names()).toBe('a.html c.html e.html shards.json');
  front.intercept = ({ line, response }) => line.startsWith('DELETE') && (response.writeHead(403).end(), true);
  expect(await run('echo 4 > e.html', '--prune')).toContain('a.html. They could not be deleted');
  front.intercept = () => false;
  expect((await corpgrid('results', 'night', '--out', 's3://grid/night', '--prune')).stdout).toContain('deleted 1 file');
  expect(await names()).toBe('c.html e.html shards.json');
});

it('prunes neither for a job with failed shards nor for an older job', async () => {
  const [client, out] = [await sdk(), 's3://grid/kept'];
  const job = { workdir: false, outputs: '*.txt', shards: { count: 2 }, out, prune: true } as const;
  const first = await (await client.run({ ...job, run: 'echo > a{shard}.txt' })).wait();
  await (await client.run({ ...job, run: 'echo > b{shard}.txt; exit {shard}' })).wait().catch(() => undefined);
  await expect(grid.client.post(`/api/jobs/${first.id}/export`, { out, prune: true })).rejects.toThrow('would delete the newer results');
  expect(Object.keys(await front.texts('kept/'))).toEqual(['a0.txt', 'a1.txt', 'b0.txt', 'shards.json']);
});

it('keeps the keys of steps that write different files to one prefix', async () => {
  const step = (name: string) => ({ run: `echo > ${name}`, outputs: [name], out: 's3://grid/both' });
  const { corpgrid } = await userFolder(grid, { 'job.json': JSON.stringify({ version: 1, jobs: { a: step('x'), b: step('y') } }) });
  await corpgrid('submit', 'job.json');
  expect(await front.texts('both/')).toMatchObject({ x: '\n', y: '\n' });
});

it('separates steps that name one prefix, and warns of other jobs that share one', async () => {
  const out = 's3://grid/shared';
  const jobs = { a: { run: 'echo north', out }, b: { run: 'echo south', out: `${out}/` } };
  const { corpgrid } = await userFolder(grid, { 'job.json': JSON.stringify({ version: 1, jobs }) });
  expect((await corpgrid('submit', 'job.json')).stderr).toContain('each gets a folder');
  const client = await sdk();
  const held = Promise.withResolvers<() => void>();
  front.intercept = ({ line, response }) => line.startsWith('HEAD /grid/ref/head') && (held.resolve(() => response.destroy()), true);
  const slow = await client.run({ run: 'echo 1 > x', workdir: false, inputs: 's3://grid/ref/head', outputs: 'x', out, prune: true });
  const release = await held.promise;
  front.intercept = () => false;
  await (await client.run({ run: 'echo 2 > y', workdir: false, outputs: 'y', out })).wait();
  release();
  expect((await slow.wait()).warning).toContain('also wrote to s3://grid/shared/ meanwhile');
  expect(await front.texts('shared/')).toMatchObject({ 'a/shard-000000': 'north\n', 'b/shard-000000': 'south\n', x: '1\n', y: '2\n' });
});

it('fails a job instead of replacing a file that another has written meanwhile', async () => {
  const client = await sdk();
  const job = { workdir: false, outputs: 'x', out: 's3://grid/taken' } as const;
  const held = Promise.withResolvers<() => void>();
  front.intercept = ({ line, response }) => line.startsWith('HEAD /grid/ref/head') && (held.resolve(() => response.destroy()), true);
  const slow = await client.run({ ...job, run: 'echo 1 > x', inputs: 's3://grid/ref/head' });
  const release = await held.promise;
  front.intercept = () => false;
  await (await client.run({ ...job, run: 'echo 2 > x' })).wait();
  release();
  expect(await slow.wait()).toMatchObject({ state: 'failed', reasons: [{ reason: expect.stringContaining('meanwhile written x') }] });
  expect(await front.texts('taken/')).toMatchObject({ x: '2\n' });
});

it('gives objects, outputs of earlier jobs and uploaded files their own times, also in a retry', async () => {
  const { folder, corpgrid } = await userFolder(grid, { 'main.sh': 'exit 1' });
  await front.put({ 'times/own': '1', 'times/all/shared': '2' });
  // Garage cannot backdate an object.
  front.intercept = ({ line, response, forward }) => {
    if (!line.includes('list-type')) return false;
    const date = line.includes('times/all') ? '2023-01-01' : '2024-01-01';
    void forward()
      .then(textOf)
      .then((xml) => response.end(xml.replaceAll(/(?<=<LastModified>)[^<]+/g, `${date}T00:00:00Z`)));
    return true;
  };
  const source = await (await (await sdk()).run({ run: 'echo 1 > made', workdir: false, outputs: 'made' })).wait();
  const flags = [
    '--name',
    'times',
    '--from',
    source.id,
    '--each',
    's3://grid/times/*',
    '--input',
    's3://grid/times/all/',
    '--workdir',
    '.',
  ];
  expect((await corpgrid('run', ...flags, '--', 'sh', 'main.sh')).code).toBe(1);
  await writeFile(path.join(folder, 'main.sh'), 'stat -Lc %Y times/own times/all/shared main.sh made');
  await utimes(path.join(folder, 'main.sh'), 1e9, 1e9);
  expect(await corpgrid('retry', 'times', '--update', '--out', 'results')).toMatchObject({ code: 0 });
  const times = (await readFile(path.join(folder, 'results/shard-000000'), 'utf8')).split('\n').map(Number);
  expect(times.slice(0, 3)).toEqual([Date.UTC(2024) / 1000, Date.UTC(2023) / 1000, 1e9]);
  expect(times[3]).toBeGreaterThanOrEqual(Math.floor(source.submittedAt / 1000));
  expect(times[3]).toBeLessThanOrEqual((source.finishedAt ?? 0) / 1000);
  expect((await corpgrid('verify', 'results', '--grid-key', grid.gridKey)).code).toBe(0);
  const cached = await corpgrid('run', ...flags, '--cache', '--', 'stat', '-Lc', '%Y', 'times/own', 'main.sh');
  expect(cached.stdout).toBe(`${Date.UTC(2024) / 1000}\n1000000000\n`);
});

it('refuses what cannot work before the job runs', async () => {
  const client = await sdk();
  const job = { run: 'true', workdir: false } as const;
  await expect(client.run({ ...job, inputs: 's3://unknown/a' })).rejects.toThrow('has no credentials for s3://unknown');
  await grid.client.setSecret('s3:absent', front.secret());
  await expect(client.run({ ...job, out: 's3://absent/run' })).rejects.toThrow('404 NoSuchBucket');
  await expect(grid.client.setSecret('s3:grid', 'AWS_REGION=garage')).rejects.toThrow('AWS_ACCESS_KEY_ID');
  const empty = await (await client.run({ ...job, shards: { each: 's3://grid/in/*.mov' } })).wait();
  expect(empty).toMatchObject({ state: 'failed', failure: { message: expect.stringContaining('no object matches s3://grid/in/*.mov') } });
  await grid.client.setTenant('default', { allowHosts: [] });
  await expect(client.run({ ...job, out: 's3://grid/run' })).rejects.toThrow(`may not reach ${front.target}`);
  await grid.client.setTenant('default', { allowHosts: [front.target] });
});

it('reads nothing that does not fit its tenant’s storage quota', async () => {
  const size = ((await grid.client.tenantStorage('default'))[0]?.usedBytes ?? 0) + 2 * MIB;
  await front.put({ bulky: Buffer.alloc(size, 2) });
  await grid.client.setTenant('default', { storageBytes: size - MIB });
  const refused = await (await (await sdk()).run({ run: 'true', workdir: false, inputs: 's3://grid/bulky' })).wait();
  expect(refused.failure?.message).toContain('exceed the tenant’s whole storage quota');
  const [storage] = await grid.client.tenantStorage('default');
  await grid.client.setTenant('default', { storageBytes: Math.max(size, (storage?.usedBytes ?? 0) + MIB) });
  const job = await (await sdk()).run({ run: 'true', workdir: false, inputs: 's3://grid/bulky' });
  await waitUntil('the job waits for room', async () => (await job.status()).reasons[0]?.reason.includes('do not fit') === true);
  expect(requests('GET', 'bulky')).toEqual([]);
  await job.cancel();
  await grid.client.setTenant('default', { storageBytes: null });
});

it('reserves room for what it reads, until the job is cancelled or refers to it', async () => {
  await front.put({ 'room/a': seededBytes(2 * MIB, 3), 'room/b': seededBytes(2 * MIB, 4) });
  const storage = async () => (await grid.client.tenantStorage('default'))[0];
  const before = await storage();
  await grid.client.setTenant('default', { storageBytes: (before?.usedBytes ?? 0) + 3 * MIB });
  onTestFinished(async () => void (await grid.client.setTenant('default', { storageBytes: null })));
  front.intercept = ({ line }) => line.startsWith('GET /grid/room/a');
  const client = await sdk();
  const read = (key: string) => client.run({ run: 'true', workdir: false, inputs: `s3://grid/room/${key}` });
  const first = await read('a');
  await waitUntil('the first job reads', () => requests('GET', 'room/').length > 0);
  const second = await read('b');
  await waitUntil('the second job waits', async () => (await second.status()).reasons[0]?.reason.includes('do not fit') === true);
  expect(requests('GET', 'room/')).toEqual(['room/a']);
  await Promise.all([first.cancel(), second.cancel()]);
  await waitUntil('the room is free', async () => (await storage())?.kinds.uploads === before?.kinds.uploads);
  expect((await (await read('b')).wait()).state).toBe('done');
  expect((await storage())?.kinds.uploads).toBe(before?.kinds.uploads);
});

it('stops reading when the job is cancelled', async () => {
  await front.put({ held: 'x' });
  const [held, closed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  front.intercept = ({ line, response }) =>
    line.startsWith('GET /grid/held') && (response.once('close', closed.resolve), held.resolve(), true);
  const job = await (await sdk()).run({ run: 'true', workdir: false, inputs: 's3://grid/held' });
  await held.promise;
  expect((await job.status()).reasons[0]?.reason).toContain('s3://grid');
  await job.cancel();
  await closed.promise;
  expect((await job.status()).state).toBe('cancelled');
});

it('continues reading and writing after the coordinator was killed', async () => {
  const large = seededBytes(9 * MIB, 1);
  await front.put({ 'crash/large': large, 'crash/small': 'small' });
  async function killAt(pattern: RegExp): Promise<void> {
    let isHeld = false;
    front.intercept = ({ line }) => pattern.test(line) && (isHeld = true);
    await waitUntil(`the request ${pattern}`, () => isHeld);
    await grid.coordinator.kill();
  }
  const client = await sdk();
  const reading = killAt(/^GET \/grid\/crash\/large/);
  const run = 'cp crash/small a; cp crash/large b';
  const job = await client.run({ run, workdir: false, inputs: 's3://grid/crash/', outputs: ['a', 'b'], out: 's3://grid/after' });
  await reading;
  const writing = killAt(/partNumber=2/);
  await grid.restartCoordinator();
  await writing;
  front.intercept = () => false;
  await grid.restartCoordinator();
  expect((await job.wait()).state).toBe('done');
  expect((await grid.client.tenantStorage('default'))[0]?.kinds.uploads).toBeLessThan(MIB);
  expect(sha256Hex((await front.get('after/b')).bytes)).toBe(sha256Hex(large));
  expect([requests('GET', 'crash/small'), requests('PUT', 'after/a')]).toEqual([['crash/small'], ['after/a']]);
});
