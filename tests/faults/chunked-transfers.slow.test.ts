import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFile, mkdir, readdir, readFile, symlink, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import type { ObjectOffer } from '#contract/data/uploads.ts';
import { MIB } from '#contract/primitives.ts';
import { describeChunks } from '#runtime/chunks/cut-chunks.ts';
import { uploadChunks, type UploadState } from '#runtime/chunks/upload-chunks.ts';
import { openDatabase } from '#runtime/database/open-database.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { refOf, send } from '#tests/contract/objects.contract.ts';
import { call, newKey } from '#tests/integration/gateway/visitors.ts';
import { type CountingRelay, countingRelay } from '#tests/support/counting-relay.ts';
import { type GarageServer, startGarage } from '#tests/support/garage-server.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { folderWith } from '#tests/support/packed-jobs.ts';
import { CORPGRID, type Ended, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const SIZE = 48 * MIB;
/** The bytes that an interruption may cost: those in sockets' buffers, and on S3 an unfinished piece. */
const LOST = 14 * MIB;

describe.each(['disk', 'S3'])('large objects on %s', { timeout: 120_000 }, (kind) => {
  let garage: GarageServer | undefined;
  let grid: Grid;
  let relay: CountingRelay;
  const env = () => ({ CORPGRID_URL: relay.url, CORPGRID_KEY: grid.adminKey, CORPGRID_CREDENTIALS: 'none' });
  const corpgrid = (cwd: string, ...args: string[]): Promise<Ended> => runCorpgrid(args, env(), cwd);

  /** Runs a command, and kills it when `held` resolves. */
  async function killedAt(held: Promise<void>, cwd: string, ...args: string[]): Promise<void> {
    const child = spawn(process.execPath, [CORPGRID, ...args], { cwd, env: { ...process.env, ...env() }, stdio: 'ignore' });
    const ended = once(child, 'exit');
    expect(await Promise.race([held, ended]), 'the command still runs').toBeUndefined();
    child.kill('SIGKILL');
    await ended;
    relay.cut();
  }

  beforeAll(async () => {
    garage = kind === 'S3' ? await startGarage() : undefined;
    const s3 = garage?.settings;
    const environment = s3 && {
      S3_ENDPOINT: s3.endpoint,
      S3_REGION: s3.region,
      S3_BUCKET: s3.bucket,
      S3_ACCESS_KEY_ID: s3.accessKeyId,
      S3_SECRET_ACCESS_KEY: s3.secretAccessKey,
    };
    grid = await startGrid({ ...(environment && { environment }) });
    relay = await countingRelay(grid.url);
    await grid.startAgent('only');
  }, 120_000);
  afterAll(async () => {
    relay[Symbol.dispose]();
    await grid.end();
    await garage?.end();
  });

  it('an upload continues after its client is killed, and after its coordinator is', async () => {
    const bytes = seededBytes(2 * SIZE, 'killed');
    const cwd = await folderWith({ large: bytes });
    const args = ['run', '--no-workdir', '--input', 'large', '--', 'sha256sum', 'large'];
    relay.up.take();
    await killedAt(relay.up.holdAfter(SIZE - 8 * MIB), cwd, ...args);
    const [held, running] = [relay.up.holdAfter(SIZE - 8 * MIB), corpgrid(cwd, ...args)];
    expect(await Promise.race([held, running]), 'the command still runs').toBeUndefined();
    await grid.coordinator.kill();
    relay.cut();
    await grid.restartCoordinator();
    expect(await running).toMatchObject({ code: 0, stdout: `${refOf(bytes).sha256}  large\n` });
    expect(relay.up.take()).toBeLessThan(bytes.length + 2 * LOST);
  });

  it('a changed folder sends only the chunks around its change, and another tenant sends all', async () => {
    const cwd = await folderWith(Object.fromEntries(Array.from({ length: 10 }, (_, n) => [`data/${n}`, seededBytes(MIB, n)])));
    const args = ['run', '--no-workdir', '--input', 'data', '--', 'tail', '-c', '5', 'data/3'];
    expect((await corpgrid(cwd, ...args)).stderr).toContain('10 files, 10 MiB, uploaded');
    await appendFile(path.join(cwd, 'data/3'), 'added');
    relay.up.take();
    expect(await corpgrid(cwd, ...args)).toMatchObject({
      stdout: 'added',
      stderr: expect.stringContaining('the rest already on the grid'),
    });
    expect(relay.up.take()).toBeLessThan(3.5 * MIB);
    const theirs = await runCorpgrid(args, { ...env(), CORPGRID_KEY: (await newKey(grid, 'theirs')).key }, cwd);
    expect(theirs).toMatchObject({ stdout: 'added', stderr: expect.stringContaining('10 files, 10 MiB, uploaded') });
    expect(relay.up.take()).toBeGreaterThan(10 * MIB);
  });

  it('a download continues after its client is killed, and a changed result brings only what differs', async () => {
    const bytes = seededBytes(SIZE, 'result');
    const cwd = await folderWith({ large: bytes });
    const run = ['run', '--no-workdir', '--each', 'large', '--json', '--name', 'copy', '--', 'cat', '{file}'];
    const isSaved = async (expected: Buffer) => (await readFile(path.join(cwd, 'results/shard-000000'))).equals(expected);
    relay.down.take();
    await killedAt(relay.down.holdAfter(SIZE - 8 * MIB), cwd, ...run);
    expect(await corpgrid(cwd, 'results', 'copy', '--wait', '--json', '--out', 'results')).toMatchObject({ code: 0 });
    expect(await isSaved(bytes)).toBe(true);
    expect(relay.down.take()).toBeLessThan(SIZE + LOST);

    const edited = Buffer.concat([bytes.subarray(0, 9 * MIB), Buffer.from('inserted'), bytes.subarray(9 * MIB)]);
    await writeFile(path.join(cwd, 'large'), edited);
    expect(await corpgrid(cwd, ...run)).toMatchObject({ code: 0 });
    expect(await isSaved(edited)).toBe(true);
    expect(relay.down.take()).toBeLessThan(3 * MIB);
    expect((await readdir(path.join(cwd, 'results'))).toSorted()).toEqual(['receipts.json', 'shard-000000', 'shards.json']);
    expect(await corpgrid(cwd, 'verify', 'results', '--grid-key', grid.gridKey)).toMatchObject({ code: 0 });
  });

  it('a released client uploads in one request, and its object has no list', async () => {
    const bytes = seededBytes(5 * MIB, 'released');
    const offer = (await grid.client.offerObject(refOf(bytes))) as Required<Extract<ObjectOffer, { state: 'missing' }>>;
    expect((await send({ ...offer.put, url: new URL(offer.put.url, grid.url).href }, bytes)).status).toBe(200);
    const cwd = await folderWith({ large: bytes });
    const { stdout, stderr } = await corpgrid(cwd, 'run', '--no-workdir', '--each', 'large', '--', 'sha256sum', '{file}');
    expect([stdout, stderr]).toEqual([`${refOf(bytes).sha256}  large\n`, expect.stringContaining('already on the grid')]);
    const above = { sha256: 'a'.repeat(64), size: 5 * 1024 * MIB };
    expect(Object.keys(await grid.client.offerObject(above))).toEqual(['state', 'chunked', 'takesBlocks']);
  });
});

it('the requests of one upload may go to different coordinators', { timeout: 120_000 }, async () => {
  const database = await openDatabase({ dataFolder: await temporaryFolder('database'), log: logRecord() });
  onTestFinished(() => database.close());
  const grid = await startGrid({ environment: { DATABASE_URL: database.url } });
  onTestFinished(() => grid.end());
  await mkdir(path.join(grid.folder, 'second'), { mode: 0o700 });
  await symlink(path.join(grid.folder, 'data', 'objects'), path.join(grid.folder, 'second', 'objects'));
  const other = await grid.joinCoordinator({ folder: 'second' });
  const client = createGridClient({ url: other.url, key: grid.adminKey });
  await expect
    .poll(async () => (await grid.client.coordinators()).filter(({ state }) => state === 'serving'), { timeout: 30_000 })
    .toHaveLength(2);
  const bytes = seededBytes(5 * MIB, 'balanced');
  const { ref, list } = await describeChunks([bytes]);
  const { chunked: url } = (await client.offerObject(ref)) as { chunked: string };
  expect(await call(grid.url, 'POST', url, { raw: 'no list' })).toMatchObject({
    status: 400,
    body: { message: 'the data is not a chunk list' },
  });
  expect(await call(grid.url, 'POST', url, { raw: 'x'.repeat(MIB) })).toMatchObject({ status: 413 });
  let requests = 0;
  await uploadChunks({
    url,
    list,
    read: (start, end) => [bytes.subarray(start, end)],
    async send({ method, url: at, body }) {
      const content = body && Buffer.concat(await Array.fromAsync(body.bytes));
      const response = await fetch(new URL(at, (requests += 1) % 2 === 0 ? grid.url : other.url), {
        method,
        ...(content && { body: content }),
      });
      expect(response.status).toBe(200);
      return (await response.json()) as UploadState;
    },
    recover: (failure) => Promise.reject(failure),
  });
  expect(await grid.client.offerObject(ref)).toEqual({ state: 'present' });
});
