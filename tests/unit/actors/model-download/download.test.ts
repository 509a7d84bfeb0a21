import { createHash, randomBytes } from 'node:crypto';
import { existsSync, readFileSync, statSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

import Fastify from 'fastify';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';

import { download, type Download, deletePartialFile } from '#actors/model-download/download.ts';
import { serveFile, type FileServer } from '#tests/support/file-server.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { refuseTruncationByHandle } from '#tests/support/windows-files.ts';

const MIB = 1024 * 1024;
const file = randomBytes(3 * MIB);
const sha256 = createHash('sha256').update(file).digest('hex');

let server: FileServer;
let part = '';

beforeEach(async () => {
  server = await serveFile(file);
  part = path.join(await temporaryFolder('download'), 'in', 'model.part');
});
afterEach(() => server.close());

/** Pauses end at once, since the delay between attempts is not under test. The stall timer never fires. */
function order(over: Partial<Download> = {}): Download {
  return {
    url: `${server.url}/x.gguf`,
    part,
    sha256: undefined,
    missingSpace: async () => 0,
    signal: new AbortController().signal,
    after(ms, run) {
      if (ms < 30_000) setImmediate(run);
      return { cancel() {} };
    },
    random: () => 0.5,
    onProgress() {},
    ...over,
  };
}

describe('a download', () => {
  it('yields the file and its hash', async () => {
    const seen: number[] = [];
    expect(await download(order({ onProgress: (received) => seen.push(received) }))).toEqual({ sha256, size: file.length });
    expect(readFileSync(part).equals(file)).toBe(true);
    expect(seen.at(-1)).toBe(file.length);
    await deletePartialFile(part);
    expect(existsSync(part) || existsSync(`${part}.json`)).toBe(false);
  });

  it('resumes after a lost connection without requesting a byte twice', async () => {
    server.cutAfter = MIB;
    expect(await download(order())).toEqual({ sha256, size: file.length });
    const starts = server.requests.slice(1).map((r) => Number(/^bytes=(\d+)-$/.exec(r.range ?? 'bytes=0-')?.[1]));
    expect(starts.length).toBeGreaterThan(1);
    expect(starts).toEqual([...new Set(starts)].sort((a, b) => a - b));
  });

  it('survives any number of lost connections while it makes progress', async () => {
    server.cutAfter = MIB / 4;
    expect(await download(order())).toEqual({ sha256, size: file.length });
    expect(server.requests.length).toBeGreaterThan(12);
  });

  it('fails if the server restarts from the beginning after every lost connection', async () => {
    server.cutAfter = MIB;
    // The server does not recognise its own ETag and sends the whole file.
    server.headers = { etag: '"forgotten"' };
    await expect(download(order())).rejects.toMatchObject({ code: 'MODEL_FAILED' });
  });

  it('resumes the partial file of an earlier process', async () => {
    server.cutAfter = MIB;
    const stop = new AbortController();
    const cut = download(
      order({ signal: stop.signal, onProgress: (received) => received > 0 && stop.abort(new Error('the process ends')) }),
    );
    await expect(cut).rejects.toThrow('the process ends');
    const left = readFileSync(part).length;
    expect(left).toBeGreaterThan(0);
    server.cutAfter = undefined;
    expect(await download(order())).toEqual({ sha256, size: file.length });
    expect(server.requests.at(-1)?.range).toBe(`bytes=${left}-`);
  });

  it('restarts if an earlier process died while writing its metadata', async () => {
    await mkdir(path.dirname(part), { recursive: true });
    for (const note of ['', '{"url":"http']) {
      await writeFile(part, 'what nobody knows');
      await writeFile(`${part}.json`, note);
      expect(await download(order())).toEqual({ sha256, size: file.length });
    }
  });

  it('restarts if the file on the server has changed', async () => {
    server.cutAfter = MIB;
    const stop = new AbortController();
    await expect(download(order({ signal: stop.signal, onProgress: (n) => n > 0 && stop.abort(new Error('ends')) }))).rejects.toThrow(
      'ends',
    );
    server.cutAfter = undefined;
    server.file = randomBytes(2 * MIB);
    const other = createHash('sha256').update(server.file).digest('hex');
    expect(await download(order())).toEqual({ sha256: other, size: 2 * MIB });
  });

  it('never mixes two files if the file changes during the download, also on Windows', async () => {
    await refuseTruncationByHandle();
    server.cutAfter = MIB;
    const next = randomBytes(file.length);
    const onProgress = (received: number): void => {
      if (received < MIB) return;
      server.file = next;
      server.cutAfter = undefined;
    };
    expect(await download(order({ onProgress }))).toEqual({ sha256: createHash('sha256').update(next).digest('hex'), size: next.length });
    expect(readFileSync(part).equals(next)).toBe(true);
  });

  it('uses the hash that a hub reports, and refuses a file with another hash', async () => {
    expect(await download(order({ url: `${server.url}/linked/x.gguf` }))).toEqual({ sha256, size: file.length });
    await deletePartialFile(part);
    server.spoil = (bytes) => bytes.map((byte, at) => (at === 77 ? byte ^ 1 : byte));
    await expect(download(order({ url: `${server.url}/linked/x.gguf` }))).rejects.toMatchObject({ code: 'HASH_MISMATCH' });
    expect(existsSync(part)).toBe(false);
  });

  it('refuses a file whose hash is not the wanted one before it is fetched, when the hub names it', async () => {
    const wanted = download(order({ url: `${server.url}/linked/x.gguf`, sha256: '0'.repeat(64) }));
    await expect(wanted).rejects.toMatchObject({ code: 'HASH_MISMATCH', path: 'sha256' });
    expect(server.sent).toBeLessThanOrEqual(1);
  });

  it('refuses a file that does not fit on the disk before fetching it', async () => {
    await expect(download(order({ missingSpace: async () => 1 }))).rejects.toMatchObject({ code: 'TOO_LARGE' });
    expect(existsSync(part)).toBe(false);
  });

  it('stops before the disk is full when others use up the space meanwhile', async () => {
    server.file = randomBytes(40 * MIB);
    const asked: number[] = [];
    const missingSpace = async (received: number): Promise<number> => (asked.push(received) > 1 ? 1 : 0);
    await expect(download(order({ missingSpace }))).rejects.toMatchObject({ code: 'TOO_LARGE' });
    expect(asked).toEqual([0, statSync(part).size]);
    expect(statSync(part).size).toBeLessThan(20 * MIB);
    // Bytes that are already on disk need no space on resumption.
    expect(await download(order({ missingSpace: async (received) => (received >= (asked[1] ?? 0) ? 0 : 1) }))).toMatchObject({
      size: 40 * MIB,
    });
  });

  it('explains a refusal by the server', async () => {
    server.status = 404;
    await expect(download(order())).rejects.toMatchObject({ code: 'MODEL_FAILED', fix: 'check the address' });
    server.status = 401;
    await expect(download(order())).rejects.toMatchObject({ fix: expect.stringContaining('not public') });
    expect(server.requests).toHaveLength(2);
  });

  it('names the host behind a redirect that a firewall blocks', async () => {
    await using hub = Fastify({ forceCloseConnections: true });
    hub.get('/', (_, reply) => reply.redirect(`${server.url}/x.gguf`));
    const url = await hub.listen({ host: '127.0.0.1', port: 0 });
    const named = expect.stringContaining(`reach ${new URL(server.url).host}`);
    server.status = 403;
    await expect(download(order({ url }))).rejects.toMatchObject({ fix: named });
    await server.close();
    await expect(download(order({ url }))).rejects.toMatchObject({ message: named });
  });

  it('retries server errors a few times, then reports them', async () => {
    server.status = 503;
    await expect(download(order())).rejects.toMatchObject({ code: 'MODEL_FAILED', message: expect.stringContaining('503') });
    expect(server.requests).toHaveLength(6);
  });
});
