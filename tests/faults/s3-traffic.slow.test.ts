import { once } from 'node:events';
import { createServer, request } from 'node:http';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { bytesObject } from '#sdk/client/pack/packed-object.ts';
import { uploadAll } from '#sdk/client/upload-all.ts';
import { fileJob } from '#tests/support/file-job.ts';
import { startGarage } from '#tests/support/garage-server.ts';
import { startGrid } from '#tests/support/grid.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';

it('on S3, an input or an output of up to 32 MiB is written once and read once', async () => {
  const garage = await startGarage();
  onTestFinished(() => garage.end());
  const { endpoint, bucket, region, accessKeyId, secretAccessKey } = garage.settings;
  const moved = { written: 0, read: 0, copies: 0 };
  const proxy = createServer((incoming, response) => {
    const { method, headers, url } = incoming;
    if (headers['x-amz-copy-source'] !== undefined) moved.copies += 1;
    const outgoing = request(endpoint, { method, headers, path: url }, (reply) => {
      reply.on('data', ({ length }) => (moved.read += length)).pipe(response.writeHead(reply.statusCode, reply.headers));
    });
    incoming.on('data', ({ length }) => (moved.written += length)).pipe(outgoing.on('error', () => response.destroy()));
  }).listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  onTestFinished(() => proxy.close().closeAllConnections());
  const keys = { S3_BUCKET: bucket, S3_REGION: region, S3_ACCESS_KEY_ID: accessKeyId, S3_SECRET_ACCESS_KEY: secretAccessKey };
  const grid = await startGrid({ environment: { S3_ENDPOINT: `http://127.0.0.1:${proxy.address().port}`, ...keys } });
  onTestFinished(() => grid.end());
  await grid.startAgent('desktop', { slots: 2 });

  const sizes = [2e6, 5e6, 12e6, 6e6, 6e6, 9e6, 33e6];
  const job = fileJob(path.join(grid.folder, 'job'), sizes.map(seededBytes));
  const ended = await runCorpgrid(['run', ...job.args], { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey }, job.cwd);
  expect(job.found(), ended.stderr).toEqual(job.expected);
  const total = 2 * sizes.reduce((sum, size) => sum + size);
  expect(moved).toEqual({ written: expect.closeTo(total, -6), read: expect.closeTo(total, -6), copies: 0 });
}, 300_000);

it('an upload outlasts an outage of S3, as a batch, in one request and in chunks', async () => {
  const garage = await startGarage();
  onTestFinished(() => garage.end());
  const { endpoint, bucket, region, accessKeyId, secretAccessKey } = garage.settings;
  /** S3 answers 503 until the client has waited this many more times. */
  let waitsLeft = 0;
  const proxy = createServer((incoming, response) => {
    if (waitsLeft > 0) return void incoming.resume().on('end', () => response.writeHead(503).end());
    const { method, headers, url } = incoming;
    const outgoing = request(endpoint, { method, headers, path: url }, (reply) =>
      reply.pipe(response.writeHead(reply.statusCode, reply.headers)),
    );
    incoming.pipe(outgoing.on('error', () => response.destroy()));
  }).listen(0, '127.0.0.1');
  await once(proxy, 'listening');
  onTestFinished(() => proxy.close().closeAllConnections());
  const keys = { S3_BUCKET: bucket, S3_REGION: region, S3_ACCESS_KEY_ID: accessKeyId, S3_SECRET_ACCESS_KEY: secretAccessKey };
  const grid = await startGrid({ environment: { S3_ENDPOINT: `http://127.0.0.1:${proxy.address().port}`, ...keys } });
  onTestFinished(() => grid.end());

  for (const [seed, fields] of [{ size: 1e6 }, { size: 6e6, isShardInput: true }, { size: 6e6 }].entries()) {
    const object = { ...bytesObject(seededBytes(fields.size, seed)), isShardInput: fields.isShardInput };
    waitsLeft = 7;
    await uploadAll(grid.client, [object], { onUnreachable: () => (waitsLeft -= 1) });
    expect(waitsLeft).toBe(0);
    expect(await grid.client.missingObjects([object.ref])).toEqual({ missing: [] });
  }
}, 300_000);
