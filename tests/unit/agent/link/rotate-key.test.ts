import { createServer } from 'node:http';
import { existsSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import path from 'node:path';

import { describe, expect, it, onTestFinished } from 'vitest';

import { rotateKey } from '#agent/link/rotate-key.ts';
import { RotateRequest, rotateBytes } from '#contract/receipts/former-keys.ts';
import { loadOrCreateKey } from '#runtime/identity/keys.ts';
import { verify } from '#runtime/identity/verify.ts';
import type { Log } from '#runtime/observe/log.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const log: Log = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {}, child: () => log };

/** An endpoint that answers each request with the next of these statuses, and records the requests. */
async function endpoint(...statuses: number[]) {
  const asked: RotateRequest[] = [];
  const server = createServer((request, response) => {
    let body = '';
    request.on('data', (chunk: Buffer) => void (body += chunk.toString()));
    request.on('end', () => {
      asked.push(RotateRequest.parse(JSON.parse(body)));
      response.writeHead(statuses.shift() ?? 500, { 'content-type': 'application/json' }).end('{}');
    });
  });
  await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => new Promise((resolve) => void server.close(() => resolve())));
  const { port } = server.address() as AddressInfo;
  return { asked, membership: { url: `http://127.0.0.1:${port}`, device: 'dev-0000000001', gridKey: 'a'.repeat(64), name: 'one' } };
}

describe('the key of a machine', () => {
  it('is replaced when the grid has the new one, which both keys have signed', async () => {
    const folder = path.join(await temporaryFolder('rotate'), 'keys');
    const key = loadOrCreateKey(folder, 'device');
    const { asked, membership } = await endpoint(200);
    const next = await rotateKey({ folder, key, membership, unsettled: 0, wanted: true, log });
    expect(next.publicKey).not.toBe(key.publicKey);
    expect(loadOrCreateKey(folder, 'device').publicKey).toBe(next.publicKey);
    const [request] = asked;
    const bytes = request === undefined ? new Uint8Array() : rotateBytes(request);
    expect(verify(request?.leave ?? '', bytes, key.publicKey)).toBe(true);
    expect(verify(request?.enter ?? '', bytes, next.publicKey)).toBe(true);
  });

  it.each([
    [503, 'UNREACHABLE'],
    [409, 'CONFLICT'],
  ])('is retried with the same new key after the status %i', async (status, code) => {
    const folder = path.join(await temporaryFolder('rotate'), 'keys');
    const key = loadOrCreateKey(folder, 'device');
    const { asked, membership } = await endpoint(status, 200);
    await expect(rotateKey({ folder, key, membership, unsettled: 0, wanted: true, log })).rejects.toMatchObject({ code });
    expect(loadOrCreateKey(folder, 'device').publicKey).toBe(key.publicKey);
    const next = await rotateKey({ folder, key, membership, unsettled: 0, wanted: false, log });
    expect(asked.map(({ to }) => to)).toEqual([next.publicKey, next.publicKey]);
    expect(existsSync(path.join(folder, 'device-next.key'))).toBe(false);
  });

  it('is replaced through any coordinator that is up', async () => {
    const folder = path.join(await temporaryFolder('rotate'), 'keys');
    const key = loadOrCreateKey(folder, 'device');
    const { asked, membership } = await endpoint(200);
    // Nothing listens at the first two.
    const down = { ...membership, url: 'http://127.0.0.1:1', more: ['http://127.0.0.1:2', membership.url] };
    const next = await rotateKey({ folder, key, membership: down, unsettled: 0, wanted: true, log });
    expect(asked.map(({ to }) => to)).toEqual([next.publicKey]);
    const gone = rotateKey({ folder, key: next, membership: { ...down, more: [] }, unsettled: 0, wanted: true, log });
    await expect(gone).rejects.toMatchObject({ code: 'UNREACHABLE' });
  });

  it('is kept while votes that it signed are unacknowledged, and if no rotation was requested', async () => {
    const folder = path.join(await temporaryFolder('rotate'), 'keys');
    const key = loadOrCreateKey(folder, 'device');
    const { asked, membership } = await endpoint();
    expect(await rotateKey({ folder, key, membership, unsettled: 2, wanted: true, log })).toBe(key);
    expect(await rotateKey({ folder, key, membership, unsettled: 0, wanted: false, log })).toBe(key);
    expect(asked).toEqual([]);
  });
});
