import { mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { CreateBucketCommand, S3Client } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';

import { FOLLOWS_REDIRECTS } from '#runtime/net/redirects.ts';
import { connect } from '#sdk/index.ts';
import { startTestGrid, untilPresent } from '#tests/faults/grid-under-test.ts';
import { submitPicture } from '#tests/support/fault-job.ts';
import { startLiar } from '#tests/support/liar.ts';
import { type S3Server, startS3 } from '#tests/support/s3-server.ts';

const SLOW = { timeout: 180_000 };
let s3: S3Server;
let environment: Record<string, string>;

beforeAll(async () => {
  s3 = await startS3();
  const { endpoint, region, bucket, accessKeyId, secretAccessKey } = s3.settings;
  const admin = new S3Client({ endpoint, region, forcePathStyle: true, credentials: { accessKeyId, secretAccessKey } });
  await admin.send(new CreateBucketCommand({ Bucket: bucket })).finally(() => admin.destroy());
  environment = { S3_ENDPOINT: endpoint, S3_BUCKET: bucket, S3_ACCESS_KEY_ID: accessKeyId, S3_SECRET_ACCESS_KEY: secretAccessKey };
}, 180_000);
afterAll(() => s3.end());

it('serves the downloads of a pool from S3, and refuses them to a device that has left', SLOW, async () => {
  const grid = await startTestGrid({ environment });
  const admin = await connect({ url: grid.url, key: grid.adminKey });
  const member = await startLiar(grid, 'member');
  onTestFinished(() => member.leave());
  await untilPresent(grid, [member.device]);
  async function moduleOfNewJob() {
    const job = await submitPicture(grid.client, { side: 64, tile: 64, samples: 1 });
    const { module } = await member.command(job);
    await grid.client.control(job, 'cancel');
    return { size: module.size, url: new URL(module.get?.url ?? '', grid.url) };
  }
  expect((await moduleOfNewJob()).url.origin).toBe(s3.settings.endpoint);

  await admin.pools.create('a', { tenants: ['default'] });
  await admin.pools.add('a', [member.device]);
  await admin.tenants.set('default', { pools: ['a'] });
  const { url, size } = await moduleOfNewJob();
  const redirected = () => fetch(url, { headers: { [FOLLOWS_REDIRECTS]: '1' }, redirect: 'manual' });
  const target = new URL((await redirected()).headers.get('location') ?? '');
  expect([url.origin, target.origin, target.searchParams.get('X-Amz-Expires')]).toEqual([grid.url, s3.settings.endpoint, '300']);
  const bytes = Buffer.from(await (await fetch(target)).arrayBuffer());
  // A client that does not ask for a redirect gets the bytes.
  const relayed = await fetch(url, { headers: { range: 'bytes=4-' }, redirect: 'manual' });
  expect([bytes.length, relayed.status, Buffer.from(await relayed.arrayBuffer())]).toEqual([size, 206, bytes.subarray(4)]);
  expect((await fetch(url.href.replace(/&for=[^&]*/, ''))).status).toBe(404);

  await admin.pools.remove('a', [member.device]);
  expect([(await redirected()).status, (await fetch(url)).status]).toEqual([403, 403]);
});

it('gives out no address of a relayed S3', SLOW, async () => {
  const grid = await startTestGrid({ environment: { ...environment, S3_RELAY: 'on' } });
  const member = await startLiar(grid, 'member');
  onTestFinished(() => member.leave());
  await untilPresent(grid, [member.device]);
  const { module } = await member.command(await submitPicture(grid.client, { side: 64, tile: 64, samples: 1 }));
  expect(module.get?.url).toMatch(/^\/objects\//);
  const response = await fetch(`${grid.url}${module.get?.url}`, { headers: { [FOLLOWS_REDIRECTS]: '1' }, redirect: 'manual' });
  expect([response.status, (await response.arrayBuffer()).byteLength]).toEqual([200, module.size]);
});

it.each(['off', 'on'])('runs a job of a pool on an agent that has pinned the certificate, with S3_RELAY=%s', SLOW, async (S3_RELAY) => {
  const grid = await startTestGrid({ environment: { ...environment, S3_RELAY }, more: ['--tls', 'auto'] });
  const admin = await connect({ url: grid.url, key: grid.adminKey, pin: grid.pin ?? expect.unreachable() });
  await admin.pools.create('a', { tenants: ['default'] });
  await admin.pools.add('a', [(await grid.startAgent('member')).device]);
  const [cwd, text] = [path.join(grid.folder, 'work'), 'payroll '.repeat(10_000)];
  mkdirSync(cwd);
  writeFileSync(path.join(cwd, 'payroll.csv'), text);
  const constraints = { power: 'any', owner: 'any' } as const;
  const job = await admin.run({ run: ['cat', 'payroll.csv'], constraints }, { cwd });
  expect(await Promise.all((await job.results()).map((result) => result.text()))).toEqual([text]);

  const failing = await admin.run({ run: 'cp payroll.csv left.log; exit 1', outputs: ['left.log'], maxFailures: 1, constraints }, { cwd });
  await failing.wait().catch(() => undefined);
  expect(await (await grid.client.failedFiles(failing.id, 0)).text()).toContain(text);
});
