import { createHash, randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { connect } from '#sdk/index.ts';
import { startTestGrid } from '#tests/faults/grid-under-test.ts';
import { startGarage } from '#tests/support/garage-server.ts';

it('runs a job with Compose’s settings, whose signed URLs are the coordinator’s', async () => {
  const garage = await startGarage();
  onTestFinished(() => garage.end());
  const { endpoint, region, bucket, accessKeyId, secretAccessKey } = garage.settings;
  const keys = { S3_ACCESS_KEY_ID: accessKeyId, S3_SECRET_ACCESS_KEY: secretAccessKey };
  const environment = { ...keys, S3_ENDPOINT: endpoint, S3_REGION: region, S3_BUCKET: bucket, S3_RELAY: 'on', CORPGRID_TLS: 'auto' };
  const grid = await startTestGrid({ environment });
  expect(await grid.client.post('/api/objects', { sha256: 'a'.repeat(64), size: 9 })).toMatchObject({
    put: { url: expect.stringMatching(/^\/objects\//) },
  });

  await grid.startAgent('desk');
  const admin = await connect({ url: grid.url, key: grid.adminKey, pin: grid.pin });
  const cwd = path.join(grid.folder, 'work');
  const text = randomBytes(5_000_000).toString('hex');
  mkdirSync(cwd);
  writeFileSync(path.join(cwd, 'large.txt'), text);
  const constraints = { power: 'any', owner: 'any' } as const;
  const [result] = await (await admin.run({ run: 'tr a-f A-F < large.txt', constraints }, { cwd })).results();
  const hashOf = (content: string): string => createHash('sha256').update(content).digest('hex');
  expect(hashOf(await result.text())).toBe(hashOf(text.toUpperCase()));

  // An agent uploads the files of a failed shard to a signed URL.
  const failing = await admin.run({ run: 'echo kept > left.log; exit 1', outputs: ['left.log'], maxFailures: 1, constraints }, { cwd });
  await failing.wait().catch(() => undefined);
  expect(await (await grid.client.failedFiles(failing.id, 0)).text()).toContain('kept');
});
