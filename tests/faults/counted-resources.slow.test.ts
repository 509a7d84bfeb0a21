import { expect, it, onTestFinished } from 'vitest';

import { openDatabase } from '#runtime/database/open-database.ts';
import { createLog } from '#runtime/observe/log.ts';
import { connect } from '#sdk/index.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { userFolder } from '#tests/support/user-folder.ts';

import { startTestGrid } from './grid-under-test.ts';

it('runs no more programs than there are licences on two coordinators, and keeps no idle worker', { timeout: 180_000 }, async () => {
  const database = await openDatabase({ dataFolder: await temporaryFolder('licences'), log: createLog('test', 'error') });
  onTestFinished(() => database.close());
  const grid = await startTestGrid({ environment: { DATABASE_URL: database.url } });
  const second = await grid.joinCoordinator();
  await Promise.all([grid.url, second.url].map((url, n) => grid.startAgent(`machine-${n}`, { url, slots: 2 })));
  await grid.client.setResource('matlab', 3);
  const client = await connect({ url: grid.url, key: grid.adminKey });
  const resources = { cores: 0.1, uses: { matlab: 1 } };
  const run = ['sh', '-c', 'date +%s.%N; sleep 1; date +%s.%N'];
  const jobs = await Promise.all(
    ['a', 'b'].map((tenant) => client.run({ run, tenant, resources, workdir: false, shards: { array: '1-8' } })),
  );
  const spans: number[][] = [];
  for (const job of jobs)
    for await (const result of job.stream()) if (result.ok) spans.push((await result.text()).trim().split('\n').map(Number));
  expect(spans).toHaveLength(16);
  for (const [at = 0] of spans) expect(spans.filter(([from = 0, to = 0]) => from <= at && at < to).length).toBeLessThanOrEqual(3);

  const { folder } = await userFolder(grid, { 'count.mjs': 'let calls = 0;\nexport default () => ++calls;\n' });
  const workers = await client.workers({ module: 'count.mjs', cwd: folder, environment: false, resources });
  for (let n = 0; n < 3; n++) expect(await workers.run(n)).toBe(1);
  await workers.close();
});
