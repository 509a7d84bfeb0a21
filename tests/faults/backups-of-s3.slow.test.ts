import { readdir } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { createGridClient } from '#sdk/client/grid-client.ts';
import { startGarage } from '#tests/support/garage-server.ts';
import { startPostgres15 } from '#tests/support/postgres-15.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { startTestGrid } from './grid-under-test.ts';

it('two coordinators share their backups, which include the objects in S3', async () => {
  const postgres = await startPostgres15();
  onTestFinished(() => postgres.end());
  const garage = await startGarage();
  onTestFinished(() => garage.end());
  const { endpoint, region, bucket, accessKeyId, secretAccessKey } = garage.settings;
  const environment = {
    DATABASE_URL: postgres.url,
    S3_ENDPOINT: endpoint,
    S3_REGION: region,
    S3_BUCKET: bucket,
    S3_ACCESS_KEY_ID: accessKeyId,
    S3_SECRET_ACCESS_KEY: secretAccessKey,
  };
  const backups = await temporaryFolder('backups');
  const more = ['--backup', backups];
  const grid = await startTestGrid({ environment, more });
  const second = createGridClient({ url: (await grid.joinCoordinator({ more })).url, key: grid.adminKey });
  await waitUntil('the second one knows the backup', async () => typeof (await second.maintenance()).backup?.lastAt === 'number');
  await grid.startAgent('desk');
  expect(await grid.corpgrid('run', '--no-workdir', '--', 'seq', '9999')).toMatchObject({ code: 0 });
  expect((await readdir(backups)).filter((name) => name.endsWith('.export'))).toHaveLength(1);

  expect(await runCorpgrid(['db', 'backup', backups, '--data', path.join(grid.folder, 'data')], environment)).toMatchObject({ code: 0 });
  const restored = await grid.corpgrid('db', 'restore', backups, '--data', path.join(grid.folder, 'restored'), '--json');
  expect(JSON.parse(restored.stdout)).toMatchObject({ objects: 1, damaged: [] });
}, 240_000);
