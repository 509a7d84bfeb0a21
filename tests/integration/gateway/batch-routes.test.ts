import { hash, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { request } from 'node:http';
import path from 'node:path';
import { json } from 'node:stream/consumers';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { IS_IN_BLOCKS, toBlocks } from '#runtime/net/deflate-blocks.ts';
import { joinChunks } from '#runtime/chunks/fixed-parts.ts';
import { batchHead, MAX_BATCH_BYTES, MAX_BATCH_OBJECTS } from '#runtime/chunks/object-batch.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { createNodeUploader } from '#sdk/client/node-uploader.ts';
import { bytesObject } from '#sdk/client/pack/packed-object.ts';
import { uploadAll } from '#sdk/client/upload-all.ts';
import { connect } from '#sdk/index.ts';
import { endWithoutLeak } from '#tests/faults/grid-under-test.ts';
import { fileJob } from '#tests/support/file-job.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';

let grid: Grid;
beforeAll(async () => void (grid = await startGrid()));
afterAll(() => endWithoutLeak(grid));

const refOf = (bytes: Uint8Array) => ({ sha256: hash('sha256', bytes), size: bytes.length });
const batchOf = (...all: Uint8Array[]) => Buffer.concat(all.flatMap((bytes) => [batchHead(refOf(bytes)), bytes]));

async function send(body: Uint8Array, { key = grid.adminKey, headers = {}, method = 'POST', at = '/api/objects/batch' } = {}) {
  const all = { authorization: `Bearer ${key}`, 'content-type': 'application/octet-stream', ...headers };
  const init = { method, headers: all, body };
  return (await fetch(grid.url + at, init)).json();
}

it('a client sends only what the grid lacks, on both sides of each limit of a batch', async () => {
  const sizes = [0, MAX_BATCH_BYTES, MAX_BATCH_BYTES + 1, ...Array.from({ length: MAX_BATCH_OBJECTS + 1 }, () => 20)];
  const objects = sizes.map((size, n) => bytesObject(seededBytes(size, n)));
  const sentBytes = async (some: typeof objects) => [...(await uploadAll(grid.client, some, {})).values()].reduce((a, b) => a + b);
  expect(await sentBytes(objects)).toBe(sizes.reduce((a, b) => a + b));
  expect(await sentBytes([...objects, bytesObject(seededBytes(77))])).toBe(77);
});

it('a batch gives a tenant only the objects whose bytes it has sent', async () => {
  const bytes = seededBytes(9_000, 'private');
  const ref = refOf(bytes);
  const { key } = await grid.client.post('/api/keys', { name: 'other', tenant: 'other', role: 'submitter' });
  const other = createGridClient({ url: grid.url, key });
  const first = await send(batchOf(bytes));
  expect(await send(Buffer.concat([batchHead(ref), Buffer.alloc(ref.size)]), { key })).toMatchObject({ code: 'HASH_MISMATCH' });
  expect(await other.missingObjects([ref])).toEqual({ missing: [ref.sha256] });
  expect(await send(batchOf(bytes), { key })).toEqual(first);
  expect(await other.missingObjects([ref])).toEqual({ missing: [] });
});

it('a malformed or oversized batch is refused with its cause', async () => {
  const large = batchOf(Buffer.alloc(2 * MAX_BATCH_BYTES));
  const many = batchOf(...Array.from({ length: MAX_BATCH_OBJECTS + 1 }, () => Buffer.alloc(1)));
  expect((await send(batchOf(seededBytes(100)).subarray(0, -1))).message).toContain('it ends within object 1');
  expect((await send(many)).message).toContain('more than 256 objects');
  expect((await send(large)).code).toBe('TOO_LARGE');
  expect((await send(await joinChunks(toBlocks([large])), { headers: IS_IN_BLOCKS })).message).toContain('holds more than');
  expect((await send(many, { headers: { 'x-corpgrid-encoding': 'gzip' } })).message).toContain('the only encoding is deflate-blocks');
});

it('the URL of a chunked upload takes no batch', async () => {
  const { chunked } = await grid.client.offerObject({ sha256: 'a'.repeat(64), size: 2 * MAX_BATCH_BYTES });
  expect((await send(batchOf(seededBytes(5)), { method: 'PUT', at: chunked.replace('?', '/batch?') })).code).toBe('FORBIDDEN');
});

it('a submission with a given id can be repeated after its upload was refused', async () => {
  const { key } = await grid.client.post('/api/keys', { name: 'service', tenant: 'service', role: 'submitter' });
  const service = await connect({ url: grid.url, key });
  const { cwd } = fileJob(path.join(grid.folder, 'service'), [seededBytes(2e6, 'a'), seededBytes(2e6, 'b')]);
  const id = randomUUID();
  const submit = () => service.run({ run: ['cat', '{file}'], workdir: false, shards: { each: 'in/*' } }, { cwd, id });
  await grid.corpgrid('tenants', 'set', 'service', '--storage', '1M');
  await expect(submit()).rejects.toMatchObject({ code: 'STORAGE_QUOTA' });
  await grid.corpgrid('tenants', 'set', 'service', '--storage', '1G');
  await submit();
  await expect.poll(async () => (await grid.client.job(id)).state).toBe('running');
});

it('a file that has changed since it was hashed is an error', async () => {
  for (const size of [99, 100, 101]) {
    const upload = grid.client.upload(refOf(seededBytes(100, 'before')), bytesObject(seededBytes(size, 'after')));
    await expect(upload).rejects.toThrow('a file changed while it was uploaded');
  }
});

it('bytes that were damaged once are sent again', async () => {
  const intact = bytesObject(seededBytes(100, 'intact'));
  const tries = [bytesObject(seededBytes(100, 'damaged')), intact];
  await grid.client.upload(intact.ref, { ...intact, open: () => tries.shift().open() });
  expect([tries, await grid.client.missingObjects([intact.ref])]).toEqual([[], { missing: [] }]);
});

it('the input of one shard goes in chunks until the link has been fast, and then in one request', async () => {
  const requests = [];
  const answer = (value) => Response.json(value);
  const uploader = createNodeUploader({
    api: { offerObject: async () => ({ state: 'missing', chunked: '/uploads/x?token=t', takesBlocks: true }) },
    jsonOf: (reply) => reply.json(),
    restarts: {},
    async request(at, { method, body }) {
      requests.push(`${method} ${at.split('/')[1]}`);
      if (!(body instanceof Uint8Array)) await joinChunks(body);
      return answer(method === 'POST' ? { state: 'wants', session: 's', start: 0, end: 5e6 } : { state: 'stored' });
    },
  });
  for (const isShardInput of [true, true, false]) {
    const object = { ...bytesObject(seededBytes(5e6)), isShardInput };
    await uploader.upload(object.ref, object);
  }
  expect(requests).toEqual(['POST uploads', 'PUT uploads', 'PUT api', 'POST uploads', 'PUT uploads']);
});

it('an object in one request needs its bytes, and the URL of a client’s upload takes no output', async () => {
  const bytes = seededBytes(5e6, 'whole');
  const ref = refOf(bytes);
  const whole = { method: 'PUT', at: `/api/objects/${ref.sha256}?size=${ref.size}` };
  const { chunked } = await grid.client.offerObject(ref);
  expect((await send(bytes, { method: 'PUT', at: chunked.replace('/uploads/', '/objects/outputs/') })).code).toBe('FORBIDDEN');
  expect((await send(seededBytes(5e6, 'other'), whole)).code).toBe('HASH_MISMATCH');
  expect(await grid.client.missingObjects([ref])).toEqual({ missing: [ref.sha256] });
  expect(await send(await joinChunks(toBlocks([bytes])), { ...whole, headers: IS_IN_BLOCKS })).toEqual(ref);
  expect(await grid.client.missingObjects([ref])).toEqual({ missing: [] });
});

it('a client that reads only after it has sent everything learns why its upload was refused midway', async () => {
  const headers = { authorization: `Bearer ${grid.adminKey}`, 'content-type': 'application/octet-stream' };
  const upload = request(`${grid.url}/api/objects/${'b'.repeat(64)}?size=5000000`, { method: 'PUT', headers });
  upload.write(Buffer.alloc(30e6));
  const [[response]] = await Promise.all([once(upload, 'response'), once(upload.end(), 'finish')]);
  expect(await json(response)).toMatchObject({ code: 'TOO_LARGE' });
});
