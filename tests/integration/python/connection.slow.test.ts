import { once } from 'node:events';
import { createServer } from 'node:http';
import { type AddressInfo, connect } from 'node:net';

import { expect, it, onTestFinished } from 'vitest';

import { startGarage } from '#tests/support/garage-server.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { pytestInTest } from '#tests/support/pytest-in-test.ts';

async function gridWith(environment: Record<string, string> = {}): Promise<Grid> {
  const grid = await startGrid({ environment: { ...environment, CORPGRID_TLS: 'auto' } });
  onTestFinished(() => grid.end());
  await grid.startAgent('a');
  return grid;
}

async function expectToPass({ url, adminKey, pin = '' }: Grid, more: Record<string, string> = {}): Promise<void> {
  const env = { CORPGRID_URL: url, CORPGRID_KEY: adminKey, CORPGRID_PIN: pin, ...more };
  const { output, ...counts } = await pytestInTest(['tests/slow/test_real_connection.py'], env);
  expect(counts, output).toEqual({ passed: 11, failed: 0, skipped: 0 });
}

it('the Python client reaches a pinned grid with objects on disk', async () => {
  await expectToPass(await gridWith());
});

it('the Python client reaches a pinned grid with objects in S3 through a proxy with a password', async () => {
  // 127.0.0.1 is never proxied.
  const garage = await startGarage('127.0.0.2');
  onTestFinished(() => garage.end());
  const { endpoint, bucket, region, accessKeyId, secretAccessKey } = garage.settings;
  const keys = { S3_ACCESS_KEY_ID: accessKeyId, S3_SECRET_ACCESS_KEY: secretAccessKey };
  const grid = await gridWith({ S3_ENDPOINT: endpoint, S3_BUCKET: bucket, S3_REGION: region, ...keys });
  const { port } = new URL(grid.url);

  const seen = new Set<string>();
  const proxy = createServer();
  proxy.on('connect', ({ url, headers }, near) => {
    seen.add(`CONNECT ${url} ${headers['proxy-authorization']}`);
    const far = connect(Number(port), '127.0.0.1', () => near.write('HTTP/1.1 200 OK\r\n\r\n'));
    for (const socket of [near, far]) socket.on('error', () => void (near.destroy(), far.destroy()));
    near.pipe(far).pipe(near);
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void proxy.close());

  const address = `http://ann:secret@127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const variables = { http_proxy: address, https_proxy: address, no_proxy: '', NO_PROXY: '' };
  await expectToPass(grid, { ...variables, CORPGRID_URL: `https://127.0.0.2:${port}` });
  const login = `Basic ${btoa('ann:secret')}`;
  expect([...seen].sort()).toEqual([`CONNECT 127.0.0.2:${port} ${login}`]);
});
