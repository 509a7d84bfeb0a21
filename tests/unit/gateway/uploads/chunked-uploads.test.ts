import { randomUUID } from 'node:crypto';
import { PassThrough, Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';

import { describe, expect, it, onTestFinished, vi } from 'vitest';

import type { Services } from '#actors/services.ts';
import { keepListed, listsOf } from '#actors/services/chunks/chunk-lists.ts';
import { chunkedUploadUrl, readUploadToken, type UploadGrant } from '#actors/services/chunks/upload-token.ts';
import { claimUploads } from '#actors/services/ownership/device-uploads.ts';
import { MIB } from '#contract/primitives.ts';
import { MAX_UPLOADS_PER_OWNER, UploadSessions } from '#gateway/uploads/chunked-uploads.ts';
import { type ChunkList, ChunkListWriter } from '#runtime/chunks/chunk-list.ts';
import { describeChunks } from '#runtime/chunks/cut-chunks.ts';
import { uploadChunks, type UploadState } from '#runtime/chunks/upload-chunks.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';

const CHUNK = 1_000;
const BYTES = seededBytes(10 * CHUNK);
const EDITED = Buffer.from(BYTES).fill('edited', 4_500, 4_510);
const OURS = { tenant: 'ours' };

type Uploader = Pick<UploadGrant, 'tenant' | 'work'>;

function listOf(bytes: Buffer): ChunkList {
  const writer = new ChunkListWriter();
  for (let at = 0; at < bytes.length; at += CHUNK) writer.add(CHUNK, sha256Hex(bytes.subarray(at, at + CHUNK)));
  return writer.finish();
}

const refOf = (bytes: Buffer) => ({ sha256: sha256Hex(bytes), size: bytes.length });
const grantOf = (bytes: Buffer, by: Uploader = OURS): UploadGrant => ({ ...by, object: refOf(bytes), expiresAt: 0 });
const sessionOf = (state: UploadState): string => ('session' in state ? state.session : expect.unreachable());

function setUp() {
  const [host, store, objects] = [virtualHost(1), createMemoryStore(), memoryObjects()];
  const sessions = new UploadSessions({ services: { store, objects } as unknown as Services, host, randomId: randomUUID });
  onTestFinished(async () => {
    await sessions.close();
    expect(host.pendingTimers).toBe(0);
  });
  const start = (bytes: Buffer, by?: Uploader) => sessions.start(grantOf(bytes, by), async () => listOf(bytes).bytes);

  /** Returns the ranges that the grid asked for. */
  async function upload(bytes: Buffer, by?: Uploader, { sent = bytes, list = listOf(bytes) } = {}): Promise<number[][]> {
    const [grant, ranges] = [grantOf(bytes, by), [] as number[][]];
    await uploadChunks({
      url: 'http://grid/?token',
      list,
      read: (first, end) => (ranges.push([first, end]), [sent.subarray(first, end)]),
      send({ method, url, body }) {
        const [query, stream] = [new URL(url).searchParams, Readable.from(body?.bytes ?? [])];
        if (method === 'POST') return sessions.start(grant, () => buffer(stream));
        return sessions.answer(grant, query.get('session') ?? '', body && { offset: Number(query.get('offset')), body: stream });
      },
      recover: (failure) => Promise.reject(failure),
    });
    return ranges;
  }

  /** Starts an upload whose first request has delivered 3,500 bytes, and stays open. */
  async function stalled() {
    const [session, body] = [sessionOf(await start(BYTES)), new PassThrough()];
    const answered = sessions.answer(grantOf(BYTES), session, { offset: 0, body });
    answered.catch(() => {});
    body.write(BYTES.subarray(0, 3_500));
    await vi.waitFor(() => expect(body.readableLength + body.writableLength).toBe(0));
    await host.settle();
    return { session, body, answered };
  }
  return { host, store, objects, sessions, start, upload, stalled };
}

describe('a chunked upload', () => {
  it('asks only for the chunks that the owner’s earlier objects lack', async () => {
    const { store, objects, upload } = setUp();
    expect([await upload(BYTES), await upload(BYTES), await upload(EDITED)]).toEqual([[[0, 10_000]], [], [[4_000, 5_000]]]);
    expect(await objects.head(refOf(EDITED).sha256)).toEqual(refOf(EDITED));
    expect((await store.ownedObjects('ours', [refOf(EDITED).sha256])).size).toBe(1);
  });

  it('takes chunks from an object that the coordinator has stored for the tenant', async () => {
    const { store, objects, upload } = setUp();
    const bytes = seededBytes(5 * MIB);
    await keepListed({ store, objects }, 'ours', Readable.from([bytes]), 1);
    const longer = Buffer.concat([bytes, Buffer.from('more')]);
    const { list } = await describeChunks([longer]);
    expect(await upload(longer, OURS, { list })).toEqual([[list.at(list.length - 1)?.offset, longer.length]]);
  });

  it.each<[string, Uploader]>([
    ['another tenant', { tenant: 'theirs', work: { pools: ['a'], needsTrust: true } }],
    ['the tenant’s work in another pool', { tenant: 'ours', work: { pools: ['b'], needsTrust: true } }],
    ['the tenant’s work for untrusted devices', { tenant: 'ours', work: { pools: ['a'], needsTrust: false } }],
  ])('of a device for %s reveals no chunk of an output', async (_name, by) => {
    const { upload } = setUp();
    await upload(BYTES, { tenant: 'ours', work: { pools: ['a'], needsTrust: true } });
    expect(await upload(EDITED, by)).toEqual([[0, 10_000]]);
  });

  it('of a tenant goes the same way whether another has stored the object, a similar one, or a part', async () => {
    const { store, objects, upload, stalled } = setUp();
    await stalled();
    await upload(EDITED);
    expect(await upload(BYTES, { tenant: 'second' })).toEqual([[0, 10_000]]);
    expect(await upload(BYTES, { tenant: 'third' })).toEqual([[0, 10_000]]);
    expect(await objects.head(refOf(BYTES).sha256)).not.toBeNull();
    expect((await listsOf({ store }, 'fourth', [refOf(BYTES).sha256])).size).toBe(0);
  });

  it('of a device proves the output for its scope, and gives the tenant the list', async () => {
    const { store, objects, upload } = setUp();
    const { sha256 } = refOf(BYTES);
    await upload(BYTES, { tenant: 'ours', work: { pools: ['a'], needsTrust: false } });
    expect((await store.ownedObjects('ours', [sha256])).size).toBe(0);
    expect((await claimUploads({ store, objects }, { tenant: 'ours', pools: ['b'] }, [refOf(BYTES)], 1)).size).toBe(0);
    expect((await claimUploads({ store, objects }, { tenant: 'ours', pools: ['a'] }, [refOf(BYTES)], 1)).size).toBe(1);
    expect((await listsOf({ store }, 'ours', [sha256])).size).toBe(1);
  });

  it('stores nothing if the bytes differ from the list, or the list from the object', async () => {
    const { store, objects, upload } = setUp();
    await expect(upload(BYTES, OURS, { sent: EDITED })).rejects.toMatchObject({ code: 'HASH_MISMATCH' });
    await expect(upload(BYTES, OURS, { sent: EDITED, list: listOf(EDITED) })).rejects.toMatchObject({ code: 'HASH_MISMATCH' });
    await expect(upload(BYTES, OURS, { list: listOf(BYTES.subarray(CHUNK)) })).rejects.toMatchObject({ code: 'BAD_REQUEST' });
    expect(await objects.head(refOf(BYTES).sha256)).toBeNull();
    expect((await store.ownedObjects('ours', [refOf(BYTES).sha256])).size).toBe(0);
  });

  it('asks for everything if the earlier object or its list is lost', async () => {
    for (const lost of [refOf(BYTES), refOf(listOf(BYTES).bytes)]) {
      const { objects, upload } = setUp();
      await upload(BYTES);
      await objects.delete(lost.sha256);
      expect((await upload(EDITED)).reduce((sum, [start = 0, end = 0]) => sum + end - start, 0)).toBe(10_000);
    }
  });
});

describe('an upload session', () => {
  it('ends a stalled request when the next comes, continues at its last byte, and discards a part at another offset', async () => {
    const { sessions, stalled } = setUp();
    const { session, body } = await stalled();
    const put = (offset: number) => sessions.answer(grantOf(BYTES), session, { offset, body: Readable.from([BYTES.subarray(offset)]) });
    expect(await put(0)).toEqual({ state: 'wants', session, start: 3_500, end: 10_000 });
    expect(body.destroyed).toBe(true);
    expect(await sessions.answer(grantOf(BYTES, { tenant: 'theirs' }), session)).toEqual({ state: 'unknown' });
    expect(await put(3_500)).toEqual({ state: 'stored' });
    expect(await put(3_500)).toEqual({ state: 'stored' });
  });

  it('whose uploader has died leaves its chunks to the next', async () => {
    const { upload, stalled } = setUp();
    const { body, answered } = await stalled();
    body.destroy(new Error('the connection broke'));
    await answered;
    expect(await upload(BYTES)).toEqual([[3_000, 10_000]]);
  });

  it('ends after two minutes of silence, and the next continues', async () => {
    const { host, sessions, upload, stalled } = setUp();
    const { session, body, answered } = await stalled();
    await host.advance(119_000);
    expect(body.destroyed).toBe(false);
    await host.advance(1_000);
    await answered.catch(() => {});
    expect(await sessions.answer(grantOf(BYTES), session)).toEqual({ state: 'unknown' });
    expect(await upload(BYTES)).toEqual([[3_000, 10_000]]);
  });

  it('is refused to an owner that has too many, and to nobody else', async () => {
    const { start } = setUp();
    for (let n = 0; n < MAX_UPLOADS_PER_OWNER; n++) await start(seededBytes(CHUNK, n));
    await expect(start(BYTES)).rejects.toMatchObject({ code: 'BUSY' });
    expect(await start(BYTES, { tenant: 'theirs' })).toMatchObject({ state: 'wants' });
  });
});

it('the token of an upload is valid only unchanged, for its object and its grid', () => {
  const [key, { sha256 }] = [generateKeyPair(), refOf(BYTES)];
  const tokenOf = (tenant: string): string => chunkedUploadUrl(key, { tenant, object: refOf(BYTES) }, 1_000).split('token=')[1] ?? '';
  expect(readUploadToken(key, sha256, tokenOf('ours'))).toEqual({ tenant: 'ours', object: refOf(BYTES), expiresAt: 3_601_000 });
  const mixed = `${tokenOf('theirs').split('.')[0]}.${tokenOf('ours').split('.')[1]}`;
  expect(() => readUploadToken(key, sha256, mixed)).toThrow('not signed');
  expect(() => readUploadToken(key, refOf(EDITED).sha256, tokenOf('ours'))).toThrow('not signed');
  expect(() => readUploadToken(generateKeyPair(), sha256, tokenOf('ours'))).toThrow('not signed');
});
