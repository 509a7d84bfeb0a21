import { existsSync, readdirSync, utimesSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it, onTestFinished } from 'vitest';

import { RESERVE_BYTES } from '#actors/model-download/disk-space.ts';
import { modelDownloadActor } from '#actors/model-download/model-download.actor.ts';
import type { ModelDownloadRef } from '#actors/model-download/model-download.protocol.ts';
import type { ModelsRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { Services } from '#actors/services.ts';
import type { PullReport } from '#contract/inference/models.ts';
import type { Host } from '#runtime/actor/host.ts';
import { createSystem } from '#runtime/actor/system.ts';
import { realHost } from '#runtime/host.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import type { StoredModelRow } from '#store/stored-models.ts';
import { serveFile } from '#tests/support/file-server.ts';
import { encodeGguf } from '#tests/support/gguf/gguf-writer.ts';
import { tinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { tinyProjector } from '#tests/support/gguf/tiny-projector.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const ASK = { timeoutMs: 10_000 };

interface Scene {
  readonly hub: ModelDownloadRef;
  readonly objects: ReturnType<typeof memoryObjects>;
  /** Messages that the pools received. */
  readonly reported: StoredModelRow[];
  /** The folder of partial downloads. */
  readonly folder: string;
}

async function setUp(freeBytes = async () => 2 ** 40, host: Host = realHost()): Promise<Scene> {
  const system = createSystem({ name: 'hub', host });
  onTestFinished(() => system.shutdown());
  const objects = memoryObjects();
  const reported: StoredModelRow[] = [];
  const models = {
    names: async () => [],
    stored: (row: StoredModelRow) => void reported.push(row),
    removed() {},
    machines: async () => [],
    find: async () => null,
  } as unknown as ModelsRef;
  const services = { store: createMemoryStore(), objects, log: logRecord() } as unknown as Services; // all that a hub asks for
  const folder = await temporaryFolder('hub');
  let ids = 0;
  const args = {
    services,
    host,
    folder,
    freeBytes,
    hubUrl: undefined,
    randomId: () => `pull-${++ids}`,
    models: () => models,
  };
  return { hub: system.spawn({ id: 'hub', actor: modelDownloadActor, restart: 'permanent', args }), objects, reported, folder };
}

/** The end of a pull, once it is over. */
async function endOf(hub: ModelDownloadRef, id: string): Promise<PullReport> {
  const over = async (): Promise<PullReport | undefined> =>
    (await hub.pulls(undefined, ASK)).find((pull) => pull.id === id && pull.state !== 'downloading' && pull.state !== 'checking');
  await waitUntil('the pull is over', async () => (await over()) !== undefined);
  return (await over()) as PullReport;
}

describe('the hub', () => {
  it('cancels a pull, deletes its partial files, and accepts the same pull again', async () => {
    const { hub, reported, folder } = await setUp();
    const server = await serveFile(encodeGguf(tinyLlama()));
    onTestFinished(() => server.close());
    const wanted = { source: `${server.url}/tiny.gguf` };
    server.holdAfter = 1_000;
    const { id } = await hub.pull(wanted, ASK);
    await waitUntil('bytes have arrived', async () => ((await hub.pulls(undefined, ASK))[0]?.received ?? 0) > 0);
    expect(await hub.cancel(id, ASK)).toMatchObject({ cancelled: true });
    expect(await endOf(hub, id)).toMatchObject({ state: 'failed', cancelled: true, reason: 'the pull was cancelled' });
    expect([readdirSync(folder), reported]).toEqual([[], []]);
    expect(await hub.cancel(id, ASK)).toMatchObject({ state: 'failed' });
    expect(await hub.cancel('unknown', ASK)).toBeNull();

    server.holdAfter = undefined;
    const again = await endOf(hub, (await hub.pull(wanted, ASK)).id);
    expect(again.state).toBe('done');
    await expect(hub.cancel(again.id, ASK)).rejects.toMatchObject({ code: 'CONFLICT' });
  });

  it('reads only the start of a remote model for a preview, and stores nothing', async () => {
    const { hub, reported, folder } = await setUp(async () => RESERVE_BYTES);
    const file = Buffer.concat([encodeGguf(tinyLlama({ contextLength: 1_024 })), Buffer.alloc(8 * 1024 ** 2)]);
    const server = await serveFile(file);
    onTestFinished(() => server.close());
    expect(await hub.inspect({ source: `${server.url}/tiny.gguf` }, ASK)).toMatchObject({
      name: 'tiny',
      size: file.length,
      header: { architecture: 'llama', contextLength: 1_024 },
      missingDiskBytes: 2 * file.length,
    });
    expect(server.sent).toBe(4 * 1024 ** 2 + 1);
    expect([readdirSync(folder), reported]).toEqual([[], []]);
    server.file = Buffer.from('<html>Sign in</html>');
    await expect(hub.inspect({ source: `${server.url}/tiny.gguf` }, ASK)).rejects.toMatchObject({ code: 'BAD_MODEL' });
  });

  it('stores a requested context size, and refuses one that the model does not support', async () => {
    const { hub, objects, reported } = await setUp();
    const file = objects.keep(encodeGguf(tinyLlama({ contextLength: 1_024 })));
    expect(await hub.add({ tenant: 'default', name: 'tiny', file }, ASK)).toMatchObject({ contextSize: 1_024 });
    expect(await hub.add({ tenant: 'default', name: 'tiny', file, contextSize: 512 }, ASK)).toMatchObject({ contextSize: 512 });
    expect(await hub.add({ tenant: 'default', name: 'tiny', file }, ASK)).toMatchObject({ contextSize: 512 });
    const source = 'http://127.0.0.1:1/tiny.gguf';
    expect(await hub.pull({ source, name: 'tiny', contextSize: 1_024 }, ASK)).toMatchObject({ state: 'done' });
    expect(reported.map(({ contextSize }) => contextSize)).toEqual([1_024, 512, 512, 1_024]);
    await expect(hub.add({ tenant: 'default', name: 'tiny', file, contextSize: 2_048 }, ASK)).rejects.toMatchObject({
      code: 'BAD_REQUEST',
      path: 'contextSize',
    });
  });

  it('stores a projector with its model, and refuses one that does not fit', async () => {
    const { hub, objects, reported } = await setUp();
    const model = { tenant: 'default', name: 'tiny', file: objects.keep(encodeGguf(tinyLlama())) };
    const projector = { ...model, file: objects.keep(encodeGguf(tinyProjector())), asProjector: true };
    await expect(hub.add(projector, ASK)).rejects.toMatchObject({ code: 'NOT_FOUND', path: 'name' });
    await expect(hub.add({ ...projector, asProjector: false }, ASK)).rejects.toThrow('--projector');
    await hub.add(model, ASK);
    await expect(hub.add({ ...model, asProjector: true }, ASK)).rejects.toThrow('not a projector');
    const wider = objects.keep(encodeGguf(tinyProjector({ width: 128 })));
    await expect(hub.add({ ...projector, file: wider }, ASK)).rejects.toThrow('width 128, and this model has 64');
    await hub.add(projector, ASK);
    await hub.add(model, ASK);
    expect(reported.map((row) => row.projector?.sha256)).toEqual([undefined, projector.file.sha256, projector.file.sha256]);
    expect(reported.at(-1)).toMatchObject(model.file);
  });

  it('assembles a file that was uploaded in parts, and releases the parts', async () => {
    const { hub, objects, reported } = await setUp();
    const bytes = encodeGguf(tinyLlama());
    const parts = [bytes.subarray(0, 100_000), bytes.subarray(100_000)].map((part) => objects.keep(part));
    const file = { sha256: sha256Hex(bytes), size: bytes.length };
    const { id } = await hub.join({ tenant: 'default', name: 'large', file, parts }, ASK);
    expect(await endOf(hub, id)).toMatchObject({ state: 'done', received: bytes.length });
    expect(reported).toMatchObject([{ name: 'large', ...file }]);
    expect(await Promise.all([file, ...parts].map(async ({ sha256 }) => (await objects.head(sha256)) !== null))).toEqual([
      true,
      false,
      false,
    ]);

    const missing = { sha256: 'd'.repeat(64), size: 1 };
    const { id: second } = await hub.join({ tenant: 'default', name: 'other', file, parts: [missing] }, ASK);
    expect(await endOf(hub, second)).toMatchObject({ state: 'failed', reason: expect.stringContaining('is not in the store') });
  });

  it('stays responsive while it reads an uploaded file', async () => {
    const { hub, objects } = await setUp();
    const file = objects.keep(encodeGguf(tinyLlama()));
    const open = objects.open.bind(objects);
    const disk = Promise.withResolvers<void>();
    const read = Promise.withResolvers<void>();
    objects.open = async (sha256, range) => {
      read.resolve();
      await disk.promise;
      return open(sha256, range);
    };
    const added = hub.add({ tenant: 'default', name: 'tiny', file }, ASK);
    await read.promise;
    expect(await hub.pulls(undefined, ASK)).toEqual([]);
    disk.resolve();
    expect(await added).toMatchObject({ name: 'tiny' });
    await expect(hub.add({ tenant: 'default', name: 'none', file: { sha256: 'd'.repeat(64), size: 1 } }, ASK)).rejects.toMatchObject({
      code: 'OBJECT_MISSING',
    });
  });

  it('does not give the same disk space to concurrent pulls', async () => {
    const bytes = encodeGguf(tinyLlama());
    const server = await serveFile(bytes);
    onTestFinished(() => server.close());
    const disk = Promise.withResolvers<void>();
    let looks = 0;
    const { hub } = await setUp(async () => {
      if (++looks === 1) await disk.promise;
      return RESERVE_BYTES + 3 * bytes.length;
    });
    const source = `${server.url}/x.gguf`;
    const first = await hub.pull({ source, name: 'first' }, ASK);
    await waitUntil('the first looks for room', () => looks === 1);
    const second = await hub.pull({ source, name: 'second' }, ASK);
    expect(await endOf(hub, second.id)).toMatchObject({ state: 'failed', reason: expect.stringContaining(`${bytes.length} more`) });
    disk.resolve();
    expect(await endOf(hub, first.id)).toMatchObject({ state: 'done' });
    const third = await hub.pull({ source, name: 'third' }, ASK);
    expect(await endOf(hub, third.id)).toMatchObject({ state: 'done' });
  });

  it('reserves disk space for a pull that is still being copied into the store', async () => {
    const bytes = encodeGguf(tinyLlama());
    const server = await serveFile(bytes);
    onTestFinished(() => server.close());
    const { hub, objects } = await setUp(async () => RESERVE_BYTES + 3 * bytes.length - 1);
    const put = objects.put.bind(objects);
    const copied = Promise.withResolvers<void>();
    const copying = Promise.withResolvers<void>();
    objects.put = async (...given) => {
      copying.resolve();
      await copied.promise;
      return put(...given);
    };
    const source = `${server.url}/x.gguf`;
    const first = await hub.pull({ source, name: 'first' }, ASK);
    await copying.promise;
    const second = await hub.pull({ source, name: 'second' }, ASK);
    expect(await endOf(hub, second.id)).toMatchObject({ state: 'failed', reason: expect.stringContaining('and 1 more') });
    copied.resolve();
    expect(await endOf(hub, first.id)).toMatchObject({ state: 'done' });
  });

  it('deletes the partial file of a failed pull after a day, or when the model is removed', async () => {
    const host = virtualHost(1);
    const { hub, folder } = await setUp(undefined, host);
    const left = (name: string, hours: number): string => {
      const part = path.join(folder, `${name}.part`);
      for (const file of [part, `${part}.json`]) writeFileSync(file, 'what came');
      const at = new Date(host.clock.wall() - hours * 3_600_000);
      utimesSync(part, at, at);
      return part;
    };
    const [old, young] = [left('old', 25), left('young', 23)];
    await host.advance(60_000);
    await waitUntil('the old one is gone', () => !existsSync(old) && !existsSync(`${old}.json`));
    expect(existsSync(young)).toBe(true);
    expect(await hub.remove('young', ASK)).toBe(true);
    expect(readdirSync(folder)).toEqual([]);
    expect(await hub.remove('young', ASK)).toBe(false);
  });
});
