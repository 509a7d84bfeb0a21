import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';

import { expect, it, onTestFinished } from 'vitest';

import { realHost } from '#runtime/host.ts';
import { openS3Objects, type S3Objects } from '#runtime/objects/s3-objects.ts';

/** Tests the rules of S3 servers that cannot run here against a fake. */

const XML = '<Result><UploadId>1</UploadId></Result>';
const refOf = (bytes: Uint8Array): { sha256: string; size: number } => ({
  sha256: createHash('sha256').update(bytes).digest('hex'),
  size: bytes.length,
});

/** @param onPut returns the status */
async function objectsOn(onPut: (request: IncomingMessage, body: Buffer) => number): Promise<S3Objects> {
  const server = createServer((request, response) => {
    void buffer(request).then((body) =>
      response.writeHead(request.method === 'PUT' ? onPut(request, body) : 200, { etag: '"1"' }).end(request.method === 'POST' ? XML : ''),
    );
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const settings = { endpoint, bucket: 'grid', region: 'auto', accessKeyId: 'key', secretAccessKey: 'secret' };
  const objects = await openS3Objects({ settings, clock: realHost().clock, partSize: 1_000 });
  onTestFinished(() => {
    objects.close();
    server.close().closeAllConnections();
  });
  return objects;
}

it('sends parts of one size, as R2 requires, however the source is cut', async () => {
  const parts: Buffer[] = [];
  const objects = await objectsOn((_request, body) => (parts.push(body), 200));
  const chunks = [700, 900, 2_500, 1, 333].map((size) => randomBytes(size));
  await objects.put(Readable.from(chunks), refOf(Buffer.concat(chunks)));
  expect(parts.map(({ length }) => length)).toEqual([1_000, 1_000, 1_000, 1_000, 434]);
  expect(Buffer.concat(parts).equals(Buffer.concat(chunks))).toBe(true);
});

it('signs the checksum header for a server that checks only that one', async () => {
  const objects = await objectsOn(({ headers }, body) => {
    const checksum = headers['x-amz-checksum-sha256'];
    return checksum === undefined || checksum === createHash('sha256').update(body).digest('base64') ? 200 : 400;
  });
  expect(Object.keys((await objects.presignPut(refOf(Buffer.from('a')), 60)).headers)).toEqual(['x-amz-checksum-sha256']);
});

it('keeps the released header for a server that accepts every upload', async () => {
  const objects = await objectsOn(() => 200);
  expect(Object.keys((await objects.presignPut(refOf(Buffer.from('a')), 60)).headers)).toEqual(['x-amz-content-sha256']);
});

it('refuses a server that rejects the payload hash and ignores the checksum, and tests it again at the next upload', async () => {
  let isFixed = false;
  const objects = await objectsOn(({ headers }) => (isFixed || headers['x-amz-content-sha256'] === undefined ? 200 : 403));
  await expect(objects.checkUploads()).rejects.toThrow('accepts no signed upload whose SHA-256 it checks');
  isFixed = true;
  await expect(objects.checkUploads()).resolves.toBeUndefined();
});

it('writes no key twice, which R2 refuses within a second', async () => {
  const written = new Set<string | undefined>();
  const objects = await objectsOn(({ url = '' }) => (written.size < written.add(url.split('?')[0]).size ? 200 : 429));
  await expect(objects.checkUploads()).resolves.toBeUndefined();
});

it('names the body limit of a proxy in front of the server', async () => {
  const objects = await objectsOn(() => 413);
  const bytes = randomBytes(10);
  await expect(objects.put(bytes, refOf(bytes))).rejects.toMatchObject({
    message: expect.stringContaining('a proxy in front of it limits the size'),
    fix: expect.stringContaining('client_max_body_size'),
  });
});
