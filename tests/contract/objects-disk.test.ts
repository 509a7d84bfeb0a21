import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { createServer, request as httpRequest, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

import { afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest';

import { type DiskObjects, openDiskObjects } from '#runtime/objects/disk-objects.ts';
import { createObjectHandler } from '#runtime/objects/object-handler.ts';
import { createUrlSigner } from '#runtime/objects/signed-url.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

import { objectsContract, type ObjectsUnderTest, refOf, send } from './objects.contract.ts';

const SECRET = Buffer.alloc(32, 3);

interface DiskUnderTest extends ObjectsUnderTest {
  readonly objects: DiskObjects;
  readonly folder: string;
  readonly port: number;
  readonly defects: unknown[];
  readonly clock: ReturnType<typeof virtualHost>['clock'];
  reopen(): Promise<DiskObjects>;
}

async function makeDisk(options: { maxSize?: number; reserveBytes?: number } = {}): Promise<DiskUnderTest> {
  const base = mkdtempSync(join(tmpdir(), 'corpgrid-objects-'));
  const folder = join(base, 'objects');
  const host = virtualHost(1);
  const defects: unknown[] = [];
  const pending = new Set<Promise<void>>();
  let port = 0;
  const open = (): Promise<DiskObjects> =>
    openDiskObjects({
      folder,
      secret: SECRET,
      baseUrl: () => `http://127.0.0.1:${port}/`,
      clock: host.clock,
      onDefect: (error) => defects.push(error),
      ...options,
    });
  const objects = await open();
  const server: Server = createServer((request, response) => {
    const handled = objects.handle(request, response).finally(() => pending.delete(handled));
    pending.add(handled);
  });
  await new Promise<void>((done) => server.listen(0, '127.0.0.1', done));
  port = (server.address() as AddressInfo).port;
  return {
    objects,
    folder,
    port,
    defects,
    clock: host.clock,
    reopen: open,
    otherBytes: 422,
    moreBytes: 413,
    async longAgo(sign) {
      const signed = await sign();
      host.skewWall(61_000);
      return signed;
    },
    async dispose() {
      server.closeAllConnections();
      await new Promise((done) => server.close(done));
      await Promise.all(pending);
      const left = {
        base: readdirSync(base),
        folder: readdirSync(folder)
          .filter((name) => name !== 'damaged')
          .toSorted(),
        uploads: readdirSync(join(folder, 'tmp')),
        defects,
      };
      rmSync(base, { recursive: true, force: true });
      expect(left).toEqual({ base: ['objects'], folder: ['partial', 'sha256', 'staged', 'tmp'], uploads: [], defects: [] });
    },
  };
}

objectsContract('files on disk', () => makeDisk());

it('serves a large object while other readers of it have stalled', async () => {
  const disk = await makeDisk();
  onTestFinished(() => disk.dispose());
  // Larger than the socket buffers, so that an unread response stays open.
  const ref = await disk.objects.put(randomBytes(20e6));
  const get = await disk.objects.presignGet(ref, 60);
  const stalled = await Promise.all([send(get), send(get)]);
  for (const response of [await send(get), ...stalled]) expect(refOf(Buffer.from(await response.arrayBuffer()))).toEqual(ref);
});

describe('the disk store with bad requests and faults', () => {
  let disk: DiskUnderTest;
  const body = randomBytes(100_000);
  const ref = refOf(body);

  beforeEach(async () => {
    disk = await makeDisk({ maxSize: 1_000_000 });
  });

  afterEach(() => disk.dispose());

  /** Sends the request target unchanged. `fetch` would normalize it. */
  function raw(
    method: string,
    target: string,
    content?: Uint8Array,
    headers: Record<string, string> = {},
  ): Promise<{ status: number; json: Record<string, unknown>; headers: IncomingMessage['headers'] }> {
    return new Promise((resolve, reject) => {
      const request = httpRequest({ host: '127.0.0.1', port: disk.port, method, path: target, headers, agent: false }, (response) => {
        const chunks: Buffer[] = [];
        response.on('data', (chunk: Buffer) => chunks.push(chunk));
        response.on('error', reject);
        response.on('end', () => {
          const text = Buffer.concat(chunks).toString();
          resolve({
            status: response.statusCode ?? 0,
            json: text.startsWith('{') ? (JSON.parse(text) as Record<string, unknown>) : {},
            headers: response.headers,
          });
        });
      });
      request.on('error', reject);
      request.end(content);
    });
  }

  const targetOf = (url: string): string => url.slice(url.indexOf('/objects/'));

  async function storedFiles(): Promise<string[]> {
    const folders = readdirSync(join(disk.folder, 'sha256'));
    expect(folders).toHaveLength(256);
    return folders.flatMap((name) => readdirSync(join(disk.folder, 'sha256', name)).map((rest) => name + rest));
  }

  it('responds with problem JSON', async () => {
    const response = await raw('GET', targetOf((await disk.objects.presignGet(ref, 60)).url));
    expect(response.status).toBe(404);
    expect(response.headers['content-type']).toBe('application/json');
    expect(response.json).toEqual({ code: 'NOT_FOUND', message: `object ${ref.sha256} does not exist` });
    const expired = await raw('GET', targetOf((await disk.objects.presignGet(ref, 60)).url).replace(/e=\d+/, 'e=1'));
    expect(expired.json).toMatchObject({ code: 'FORBIDDEN', fix: expect.any(String) as string });
  });

  it('refuses path traversal, encoded or plain, before it touches any file', async () => {
    const { url } = await disk.objects.presignPut(ref, 60);
    const query = url.slice(url.indexOf('?'));
    const paths = [
      '/objects/../../../etc/passwd',
      '/objects/sha256/../../x',
      '/objects/sha256/..%2F..%2Fx',
      `/objects/sha256/${ref.sha256}/../${ref.sha256}`,
      `/objects/sha256/%2e%2e/${ref.sha256}`,
      `/objects//sha256/${ref.sha256}`,
      `/objects/sha256/${ref.sha256}%00`,
      `/objects/sha256/${ref.sha256.slice(2)}`,
      `/objects/sha256/${ref.sha256.toUpperCase()}`,
      `/objects/tmp/${ref.sha256}`,
      '/objects/',
      '/',
    ];
    for (const path of paths) {
      const response = await raw('PUT', path + query, body);
      expect([path, response.status, response.json['code']]).toEqual([path, 400, 'BAD_REQUEST']);
    }
    expect(await storedFiles()).toEqual([]);
  });

  it('refuses a URL with any part altered, missing or added', async () => {
    await disk.objects.put(body);
    const { url } = await disk.objects.presignGet(ref, 60);
    const target = targetOf(url);
    const altered = [
      target.replace(/e=(\d+)/, (_, e: string) => `e=${Number(e) + 1000}`),
      target.replace(/e=(\d+)/, (_, e: string) => `e=0${e}`),
      target.replace(/e=\d+/, 'e=9e99'),
      target.replace(/e=\d+&/, ''),
      target.replace(/n=\d+/, 'n=5'),
      target.replace(/n=\d+&/, ''),
      target.replace(/sig=./, (start) => (start === 'sig=A' ? 'sig=B' : 'sig=A')),
      target.replace(/sig=.*/, 'sig='),
      target.replace(/&sig=.*/, ''),
      target.replace(/\?.*/, ''),
      target.replace('?', '?e=99999999999&'),
      target.replace('?', '?n=1&'),
    ];
    for (const attack of altered) {
      expect(attack).not.toBe(target);
      expect([attack, (await raw('GET', attack)).status]).toEqual([attack, 403]);
    }
    expect((await raw('GET', target)).status).toBe(200);
  });

  it('refuses a URL that was signed with another secret', async () => {
    const other = createUrlSigner({ secret: Buffer.alloc(32, 4), baseUrl: () => `http://127.0.0.1:${disk.port}`, clock: disk.clock });
    expect((await raw('PUT', targetOf(other.sign('PUT', ref, 60).url), body)).status).toBe(403);
    expect(() => createUrlSigner({ secret: Buffer.alloc(31), baseUrl: () => '', clock: disk.clock })).toThrow(RangeError);
  });

  it('refuses every HTTP method other than the signed one', async () => {
    await disk.objects.put(body);
    const get = targetOf((await disk.objects.presignGet(ref, 60)).url);
    const put = targetOf((await disk.objects.presignPut(ref, 60)).url);
    for (const method of ['DELETE', 'POST', 'PATCH', 'OPTIONS', 'PUT'])
      expect([method, (await raw(method, get)).status]).toEqual([method, 403]);
    for (const method of ['DELETE', 'POST', 'PATCH', 'OPTIONS', 'GET', 'HEAD'])
      expect([method, (await raw(method, put)).status]).toEqual([method, 403]);
    expect(await disk.objects.verify(ref.sha256)).toBe(true);
  });

  it('serves HEAD with a GET URL, without the body', async () => {
    await disk.objects.put(body);
    const response = await raw('HEAD', targetOf((await disk.objects.presignGet(ref, 60)).url));
    expect(response.status).toBe(200);
    expect(response.headers).toMatchObject({
      'content-length': '100000',
      'accept-ranges': 'bytes',
      etag: `"${ref.sha256}"`,
      'x-content-type-options': 'nosniff',
    });
  });

  it('reports to a second uploader that the object existed, and keeps the file', async () => {
    const target = targetOf((await disk.objects.presignPut(ref, 60)).url);
    expect((await raw('PUT', target, body)).json).toEqual({ ...ref, existed: false });
    const file = join(disk.folder, 'sha256', ref.sha256.slice(0, 2), ref.sha256.slice(2));
    const before = statSync(file);
    expect((await raw('PUT', target, body)).json).toEqual({ ...ref, existed: true });
    const after = statSync(file);
    expect([after.ino, after.mtimeMs]).toEqual([before.ino, before.mtimeMs]);
    expect((await raw('PUT', target, randomBytes(100_000))).json['code']).toBe('HASH_MISMATCH');
  });

  it('has one winner among eight racing uploads', async () => {
    const target = targetOf((await disk.objects.presignPut(ref, 60)).url);
    const results = await Promise.all(Array.from({ length: 8 }, () => raw('PUT', target, body)));
    expect(results.map((result) => result.status)).toEqual(Array.from({ length: 8 }, () => 200));
    expect(results.filter((result) => result.json['existed'] === false)).toHaveLength(1);
    expect(await storedFiles()).toEqual([ref.sha256]);
  });

  it('refuses more bytes than were signed for, announced or not, and more than its size limit', async () => {
    const target = targetOf((await disk.objects.presignPut(ref, 60)).url);
    const large = Buffer.concat([body, randomBytes(500_000)]);
    const announced = await raw('PUT', target, large);
    expect([announced.status, announced.json['code'], announced.headers.connection]).toEqual([413, 'TOO_LARGE', 'close']);
    const chunked = await raw('PUT', target, large, { 'transfer-encoding': 'chunked' });
    expect([chunked.status, chunked.json['code']]).toEqual([413, 'TOO_LARGE']);
    const huge = { sha256: ref.sha256, size: 1_000_001 };
    expect(
      (await raw('PUT', targetOf((await disk.objects.presignPut(huge, 60)).url), body, { 'transfer-encoding': 'chunked' })).status,
    ).toBe(413);
    expect(await storedFiles()).toEqual([]);
  });

  it('does not close the connection of a client that is still sending, which would lose the response', async () => {
    const target = targetOf((await disk.objects.presignPut(ref, 60)).url);
    for (const [path, status] of [
      [target, 413],
      ['/objects/nothing', 400],
    ] as const) {
      const socket = connect(disk.port, '127.0.0.1');
      const sent = (bytes: Uint8Array): Promise<void> =>
        new Promise((done, failed) => socket.write(bytes, (error) => (error ? failed(error) : done())));
      socket.write(`PUT ${path} HTTP/1.1\r\nHost: x\r\nContent-Length: 3000000\r\n\r\n`);
      await new Promise((done) => socket.once('readable', done));
      for (let i = 0; i < 30; i++) {
        await sent(randomBytes(100_000));
        await new Promise((done) => setImmediate(done));
      }
      const answer = Buffer.concat(await socket.toArray()).toString();
      expect(answer).toMatch(new RegExp(`^HTTP/1.1 ${status} `));
    }
  });

  it('keeps the connection open after a 404', async () => {
    expect(
      (await raw('GET', targetOf((await disk.objects.presignGet(ref, 60)).url), undefined, { connection: 'keep-alive' })).headers
        .connection,
    ).toBe('keep-alive');
  });

  it('refuses a short body, announced or not', async () => {
    const target = targetOf((await disk.objects.presignPut(ref, 60)).url);
    const short = body.subarray(0, 99_999);
    expect((await raw('PUT', target, short)).status).toBe(422);
    expect((await raw('PUT', target, short, { 'transfer-encoding': 'chunked' })).status).toBe(422);
    expect((await raw('PUT', target)).status).toBe(422);
    expect(await storedFiles()).toEqual([]);
  });

  it('disconnects a client that keeps sending after the refusal', async () => {
    const target = targetOf((await disk.objects.presignPut(ref, 60)).url);
    const socket = connect(disk.port, '127.0.0.1');
    const closed = new Promise((done) => socket.once('close', done));
    socket.on('error', () => undefined);
    socket.resume();
    socket.write(`PUT ${target} HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000000000\r\n\r\n`);
    let sent = 0;
    const flood = (): void => {
      while (!socket.destroyed && sent < 512_000_000) {
        sent += 65_536;
        if (!socket.write(body.subarray(0, 65_536))) {
          socket.once('drain', flood);
          return;
        }
      }
    };
    flood();
    await closed;
    expect(sent).toBeLessThan(64_000_000);
  });

  it('refuses uploads that would use up the disk reserve', async () => {
    const full = await makeDisk({ reserveBytes: Number.MAX_SAFE_INTEGER });
    try {
      await expect(full.objects.put(body)).rejects.toMatchObject({
        code: 'UNREACHABLE',
        message: expect.stringContaining(`disk full: the object store in ${full.folder}`),
      });
      await expect(full.objects.putAll([{ ref, bytes: body }])).rejects.toThrow('disk full');
      expect([await full.objects.head(ref.sha256), readdirSync(join(full.folder, 'tmp'))]).toEqual([null, []]);
    } finally {
      await full.dispose();
    }
  });

  it('leaves a share of the disk free by default', async () => {
    const large = await makeDisk({ maxSize: Number.MAX_SAFE_INTEGER });
    try {
      const { bavail, bsize } = await statfs(large.folder);
      const max = { sha256: ref.sha256, size: bavail * bsize - 1024 ** 2 };
      await expect(large.objects.put(body, max)).rejects.toMatchObject({ message: expect.stringContaining('disk full') });
    } finally {
      await large.dispose();
    }
  });

  it('lists its objects although a desktop left stray files among them', async () => {
    await disk.objects.put(body);
    const stored = join(disk.folder, 'sha256');
    for (const stray of ['.DS_Store', '00/.nfs0000000001', 'ff/Thumbs.db']) writeFileSync(join(stored, stray), '');
    const listed: unknown[] = [];
    for await (const object of disk.objects.list()) listed.push(object);
    expect(listed).toEqual([ref]);
  });

  it('leaves nothing of an aborted upload', async () => {
    const target = targetOf((await disk.objects.presignPut(ref, 60)).url);
    const socket = connect(disk.port, '127.0.0.1');
    socket.write(`PUT ${target} HTTP/1.1\r\nHost: x\r\nContent-Length: ${ref.size}\r\n\r\n`);
    socket.write(body.subarray(0, 50_000));
    const uploads = join(disk.folder, 'tmp');
    const tick = (): Promise<void> => new Promise((done) => setImmediate(done));
    while (readdirSync(uploads).length === 0) await tick();
    socket.destroy();
    while (readdirSync(uploads).length > 0) await tick();
    expect(await storedFiles()).toEqual([]);
    expect(await disk.objects.put(body, ref)).toEqual(ref);
  });

  it('survives a reader that disconnects', async () => {
    const large = randomBytes(900_000);
    await disk.objects.put(large);
    const target = targetOf((await disk.objects.presignGet(refOf(large), 60)).url);
    for (let i = 0; i < 5; i++) {
      const socket = connect(disk.port, '127.0.0.1');
      socket.write(`GET ${target} HTTP/1.1\r\nHost: x\r\n\r\n`);
      await new Promise((done) => socket.once('data', done));
      socket.destroy();
    }
    const response = await send(await disk.objects.presignGet(refOf(large), 60));
    expect(Buffer.from(await response.arrayBuffer()).equals(large)).toBe(true);
  });

  it('leaves no file open and reports no defect if a reader disconnects before its response begins', async () => {
    await disk.objects.put(body);
    const opened = await disk.objects.open(ref.sha256);
    const handle = createObjectHandler({
      objects: { ...disk.objects, open: async () => opened },
      store: () => expect.unreachable(),
      signer: createUrlSigner({ secret: SECRET, baseUrl: () => '', clock: disk.clock }),
      onDefect: (error) => disk.defects.push(error),
    });
    await using server = createServer();
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const target = targetOf((await disk.objects.presignGet(ref, 60)).url);
    const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
    socket.write(`GET ${target} HTTP/1.1\r\nHost: x\r\n\r\n`);
    const [request, response] = (await once(server, 'request')) as [IncomingMessage, ServerResponse];
    socket.destroy();
    await once(response, 'close');
    await handle(request, response);
    expect([opened?.stream.destroyed, disk.defects]).toEqual([true, []]);
  });

  it('removes the temporary files of a crash, and keeps the stored objects', async () => {
    await disk.objects.put(body);
    writeFileSync(join(disk.folder, 'tmp', 'half-an-upload'), 'x');
    mkdirSync(join(disk.folder, 'tmp', 'strange'));
    for (const name of ['half-an-upload', 'strange']) utimesSync(join(disk.folder, 'tmp', name), 1_000, 1_000);
    const again = await disk.reopen();
    expect(readdirSync(join(disk.folder, 'tmp'))).toEqual([]);
    expect(await again.verify(ref.sha256)).toBe(true);
  });

  it('continues an upload while another coordinator opens the same folder', async () => {
    async function* slowly(): AsyncGenerator<Uint8Array> {
      yield body.subarray(0, 50_000);
      await disk.reopen();
      yield body.subarray(50_000);
    }
    expect(await disk.objects.put(slowly(), ref)).toEqual(ref);
    expect(await disk.objects.verify(ref.sha256)).toBe(true);
  });

  it('deletes stale uploads and keeps recent ones', async () => {
    const uploads = join(disk.folder, 'tmp');
    for (const name of ['old', 'young']) writeFileSync(join(uploads, name), 'x');
    utimesSync(join(uploads, 'old'), 1_000, 1_000);
    expect(await disk.objects.endUploads(1_000_000)).toBe(0);
    expect(await disk.objects.endUploads(1_000_001)).toBe(1);
    expect(readdirSync(uploads)).toEqual(['young']);
    expect(await disk.objects.endUploads(Date.now() + 60_000)).toBe(1);
  });

  it('notices bytes that changed on the disk', async () => {
    await disk.objects.put(body);
    const file = join(disk.folder, 'sha256', ref.sha256.slice(0, 2), ref.sha256.slice(2));
    writeFileSync(file, Buffer.concat([body.subarray(0, -1), Buffer.from([(body.at(-1) ?? 0) ^ 1])]));
    expect(await disk.objects.verify(ref.sha256)).toBe(false);
    expect(await disk.objects.head(ref.sha256)).toEqual(ref);
  });

  it('replaces a damaged copy with an intact upload', async () => {
    await disk.objects.put(body);
    const file = join(disk.folder, 'sha256', ref.sha256.slice(0, 2), ref.sha256.slice(2));
    writeFileSync(file, 'damaged');
    expect(await disk.objects.put(body)).toEqual(ref);
    expect(await disk.objects.verify(ref.sha256)).toBe(true);
  });

  it('responds with INTERNAL and reports the cause when the disk fails', async () => {
    rmSync(join(disk.folder, 'tmp'), { recursive: true });
    const response = await raw('PUT', targetOf((await disk.objects.presignPut(ref, 60)).url), body);
    expect([response.status, response.json['code']]).toEqual([500, 'INTERNAL']);
    expect(JSON.stringify(response.json)).not.toContain(disk.folder);
    expect(disk.defects.splice(0)).toMatchObject([{ code: 'ENOENT' }]);
    mkdirSync(join(disk.folder, 'tmp'));
  });
});
