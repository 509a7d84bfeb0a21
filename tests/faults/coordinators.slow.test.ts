import { randomUUID } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';

import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import { openDatabase, type Database } from '#runtime/database/open-database.ts';
import { connectSql } from '#runtime/database/sql-client.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { partitionOf } from '#store/rules/partition.ts';
import { paintAlone, submitPicture, untilMidJob, type Painted, type Picture } from '#tests/support/fault-job.ts';
import type { Grid } from '#tests/support/grid.ts';
import { hasRedis, startRedis } from '#tests/support/redis-server.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { expectRight } from './evidence.ts';
import { startTestGrid, untilPresent } from './grid-under-test.ts';

const PICTURE: Picture = { side: 160, tile: 48, samples: 128 };

interface Two {
  readonly grid: Grid;
  readonly second: Awaited<ReturnType<Grid['joinCoordinator']>>;
  readonly devices: readonly string[];
  /** The partitions that the second one owns now. */
  readonly ofSecond: () => Promise<number[]>;
}

describe('two coordinators on one database', () => {
  let painted: Painted;
  let folder: string;
  let server: Database;
  let databases = 0;
  beforeAll(async () => {
    painted = await paintAlone(PICTURE);
    folder = await mkdtemp(path.join(os.tmpdir(), 'corpgrid-coordinators-'));
    server = await openDatabase({ dataFolder: folder, log: { info: () => undefined, warn: () => undefined, error: () => undefined } });
  });
  afterAll(async () => {
    await server.close();
    await rm(folder, { recursive: true, force: true });
  });

  async function emptyDatabase(): Promise<string> {
    const name = `coordinators_${(databases += 1)}`;
    const admin = await connectSql(server.url, 30_000);
    await admin.query(`create database ${name}`);
    await admin.close();
    const url = new URL(server.url);
    url.pathname = `/${name}`;
    return url.href;
  }

  /** Of the coordinator at that address. */
  async function partitionsOf(databaseUrl: string, url: string): Promise<number[]> {
    const client = await connectSql(databaseUrl, 30_000);
    try {
      const rows = await client.query<{ id: number; address: string }>(
        'select p.id, n.address from partitions p join cluster_nodes n on n.id = p.coordinator',
      );
      return rows.filter(({ address }) => new URL(address).port === new URL(url).port).map(({ id }) => id);
    } finally {
      await client.close();
    }
  }

  /** A job that the second one owns, when it is under way. */
  async function startJobOfSecond({ grid, ofSecond }: Two): Promise<string> {
    const partitions = await ofSecond();
    expect(partitions).not.toEqual([]);
    let job = randomUUID();
    while (!partitions.includes(partitionOf(job))) job = randomUUID();
    await untilMidJob(grid.client, await submitPicture(grid.client, PICTURE, job));
    return job;
  }

  async function startTwo(environment: Record<string, string> = {}): Promise<Two> {
    const databaseUrl = await emptyDatabase();
    const grid = await startTestGrid({ environment: { ...environment, DATABASE_URL: databaseUrl } });
    const second = await grid.joinCoordinator();
    const ofSecond = (): Promise<number[]> => partitionsOf(databaseUrl, second.url);
    await waitUntil('the second one owns partitions', async () => (await ofSecond()).length > 0);
    const devices: string[] = [];
    // The machines are split between the two coordinators, and each knows both addresses.
    for (const [n, name] of ['a', 'b', 'c'].entries()) {
      const urls = n === 0 ? `${grid.url},${second.url}` : `${second.url},${grid.url}`;
      devices.push((await grid.startAgent(name, { url: urls })).device);
    }
    await untilPresent(grid, devices);
    return { grid, second, devices, ofSecond };
  }

  it('one serves the jobs and devices of the other, and results are the same bytes', async () => {
    const { grid, second, devices } = await startTwo();
    const other = createGridClient({ url: second.url, key: grid.adminKey });
    await untilPresent({ client: other }, devices);
    expect(
      (await other.devices())
        .filter(({ state }) => state === 'present')
        .map(({ id }) => id)
        .sort(),
    ).toEqual([...devices].sort());
    const reports = await Promise.all([grid.client, other].map((client) => client.cluster()));
    expect(reports.map(({ ledgers }) => ledgers.length)).toEqual([3, 3]);
    const jobs = [];
    for (const client of [grid.client, other]) jobs.push(await submitPicture(client, PICTURE));
    for (const job of jobs) {
      expect((await other.job(job)).id).toBe(job);
      await expectRight(grid, job, painted);
    }
  });

  it('kill -9 of one in the middle of its jobs: the other continues, and results are the same bytes', async () => {
    const two = await startTwo();
    const jobs = [await startJobOfSecond(two), await submitPicture(two.grid.client, PICTURE)];
    await two.second.kill();
    for (const job of jobs) await expectRight(two.grid, job, painted);
  });

  it('one that is stopped hands its jobs over', async () => {
    const two = await startTwo();
    const job = await startJobOfSecond(two);
    await two.second.stop();
    await expectRight(two.grid, job, painted);
  });

  it.runIf(hasRedis)('one that is frozen loses its jobs, and does them no harm when it thaws', async () => {
    const redis = await startRedis();
    onTestFinished(() => redis.end());
    const two = await startTwo({ REDIS_URL: redis.url });
    const job = await startJobOfSecond(two);
    two.second.freeze();
    await waitUntil('the first one has taken over', async () => (await two.ofSecond()).length === 0);
    two.second.thaw();
    await waitUntil('the second one has joined again', async () => (await two.ofSecond()).length > 0);
    await expectRight(two.grid, job, painted);
  });
});
