import { createServer, type RequestListener, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';

import { expect, it, onTestFinished } from 'vitest';

import { realHost } from '#runtime/host.ts';
import { openS3Objects, type S3ObjectsOptions } from '#runtime/objects/s3-objects.ts';

/** A server that accepts every request, and responds only to the given methods. */
function silentS3(...answered: string[]): Promise<S3ObjectsOptions> {
  return s3That((request, response) => {
    if (answered.includes(request.method ?? '')) response.end();
  });
}

async function s3That(answer: RequestListener): Promise<S3ObjectsOptions> {
  const server: Server = createServer(answer);
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(async () => {
    server.closeAllConnections();
    await new Promise((resolve) => server.close(resolve));
  });
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return {
    settings: { endpoint, bucket: 'grid', region: 'us-east-1', accessKeyId: 'key', secretAccessKey: 'secret' },
    clock: realHost().clock,
  };
}

it('opening a store that accepts connections but never responds times out', async () => {
  await expect(openS3Objects({ ...(await silentS3()), startMs: 50 })).rejects.toMatchObject({
    code: 'UNREACHABLE',
    message: expect.stringContaining('does not respond'),
  });
});

it('a request to a store that stops responding later times out', async () => {
  const objects = await openS3Objects({ ...(await silentS3('HEAD')), silenceMs: 50 });
  await expect(objects.open('0'.repeat(64))).rejects.toMatchObject({ code: 'UNREACHABLE' });
  objects.close();
});

it.each([301, 400])('the status %i for a bucket in another region is not taken for a server that is down', async (status) => {
  const options = await s3That((_, response) => response.writeHead(status, { 'x-amz-bucket-region': 'eu-west-1' }).end());
  await expect(openS3Objects(options)).rejects.toMatchObject({ fix: expect.stringContaining('S3_REGION=eu-west-1') });
});
