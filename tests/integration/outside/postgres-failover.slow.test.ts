import { expect, it, onTestFinished } from 'vitest';

import { migrate, openOrm } from '#runtime/database/orm.ts';
import { connectSql, type SqlClient } from '#runtime/database/sql-client.ts';
import { entities } from '#store/entities.ts';
import { migrations } from '#store/migrations.ts';
import { storesOf } from '#tests/contract/store-databases.ts';
import { JOB, Scene } from '#tests/contract/store-scene.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { expectRight } from '#tests/faults/evidence.ts';
import { startAgents, startTestGrid } from '#tests/faults/grid-under-test.ts';
import { paintAlone, submitPicture, untilMidJob } from '#tests/support/fault-job.ts';
import { type Postgres15, startPostgres15 } from '#tests/support/postgres-15.ts';
import { startProxy } from '#tests/support/proxy.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const PICTURE = { side: 128, tile: 32, samples: 8 };

async function server(primary?: Postgres15): Promise<Postgres15 & { readonly admin: SqlClient }> {
  const started = await startPostgres15(primary && { primary });
  const admin = await connectSql(started.url, 30_000);
  onTestFinished(() => admin.close().then(() => started.end()));
  return { ...started, admin };
}

it('a job ends on the promoted standby although the former primary keeps its connections open, read-only', async () => {
  const painted = await paintAlone(PICTURE);
  const primary = await server();
  const standby = await server(primary);
  const onStandby = await runCorpgrid(['up', '--no-ui', '--port', '0', '--data', await temporaryFolder('standby')], {
    DATABASE_URL: standby.url,
  });
  expect(onStandby).toMatchObject({ code: 3, stderr: expect.stringContaining('is read-only') });

  const address = await startProxy(primary.url);
  onTestFinished(() => address.close());
  const url = Object.assign(new URL(primary.url), { port: new URL(address.url).port });
  const grid = await startTestGrid({ environment: { DATABASE_URL: url.href } });
  await startAgents(grid, ['a', 'b']);
  const job = await submitPicture(grid.client, PICTURE);
  // The standby gets the job, but misses most of its leases and votes.
  await waitUntil('the standby has the job', async () => (await standby.admin.query(`select from jobs where id = '${job}'`)).length > 0);
  await standby.admin.query("alter system set primary_conninfo = ''");
  await standby.admin.query('select pg_reload_conf()');
  await untilMidJob(grid.client, job);

  await primary.admin.query('alter system set default_transaction_read_only = on');
  await primary.admin.query('select pg_reload_conf()');
  await standby.admin.query('select pg_promote()');
  // The address follows the failover late, as DNS does.
  await waitUntil('the coordinator has noticed', () => grid.coordinator.output().includes('The database connection was lost'));
  address.redirect(standby.url);

  await expectRight(grid, job, painted);
  expect(await standby.admin.query(`select state from jobs where id = '${job}'`)).toEqual([{ state: 'done' }]);
  expect(await primary.admin.query(`select state from jobs where id = '${job}'`)).not.toEqual([{ state: 'done' }]);
});

it('after lost commits, another coordinator issues no fence again, and a follower of the logs skips no line', async () => {
  async function connect({ url }: Postgres15) {
    const orm = await openOrm({ url, entities, migrations, log: logRecord() });
    await migrate(orm);
    return { ...storesOf(orm), close: () => orm.close(true) };
  }
  const primary = await server();
  const scene = await Scene.open(() => connect(primary));
  await scene.runningJob({ shards: { count: 100 } });
  const standby = await server(primary);
  await standby.admin.query('select pg_promote()');
  const write = (attempt: number) => {
    const logs = [{ stream: 'stdout' as const, offset: 0, bytes: Buffer.from('line') }];
    return scene.store.recordAttemptReports([{ job: JOB, index: 0, attempt, device: 'a', logs }]);
  };
  const read = (after: number) => scene.store.readLogs(JOB, { index: null, streams: ['stdout'], after });
  const lost = (await scene.claim(['a'], { limit: 100 })).map(({ fence }) => fence.seq);
  for (const attempt of lost) await write(attempt);
  const cursor = (await read(0)).at(-1)?.id ?? expect.fail();

  const other = await connect(standby);
  onTestFinished(other.close);
  Object.assign(scene.store, other.store);
  const [{ fence } = expect.fail()] = await scene.claim(['a'], { limit: 1 });
  expect(fence.seq).toBeGreaterThan(Math.max(...lost));
  await write(fence.seq);
  expect(await read(cursor)).toMatchObject([{ attempt: fence.seq }]);
});
