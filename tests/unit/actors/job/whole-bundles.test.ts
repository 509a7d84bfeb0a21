import { buffer } from 'node:stream/consumers';

import { expect, it, vi } from 'vitest';

import { wholeBundleOf } from '#actors/job/legacy/whole-bundles.ts';
import { admitBytes } from '#actors/services/storage/admit-bytes.ts';
import { DEFAULT_POLICY } from '#store/tenant-policy.ts';
import { fileSetOf } from '#tests/support/file-sets.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';

const TEXT = 'x'.repeat(10_000);

function scene(hasRoom = true) {
  const services = { store: createMemoryStore(), objects: { ...memoryObjects(), hasRoom: async () => hasRoom } };
  const [large, small] = [services.objects.keep(fileSetOf({ large: TEXT })), services.objects.keep(fileSetOf({ z: '' }))];
  return {
    ...services,
    copyFor: (tenant: string, folder: string, at = 1) =>
      wholeBundleOf(services, { tenant, job: tenant, at }, [{ ...large, folder }, small]),
    restart: () => void (services.store = { ...services.store }),
    copy: (folder: string) => wholeBundleOf({ ...services }, { tenant: 'default', job: folder, at: 1 }, [{ ...large, folder }, small]),
  };
}

it('joins parts to the file set that an agent of version 0.3.0 takes', async () => {
  const { objects, copy } = scene();
  const opened = (await objects.open((await copy('a/b')).sha256)) ?? expect.unreachable();
  expect(await buffer(opened.stream)).toEqual(fileSetOf({ 'a/b/large': TEXT, z: '' }));
});

it('makes no copy that the store has no room for', async () => {
  await expect(scene(false).copy('a')).rejects.toMatchObject({ code: 'TOO_LARGE', fix: expect.stringContaining('upgrade') });
});

it('copies leave the quota to uploads, and none is larger than the quota', async () => {
  const { copy, ...services } = scene();
  const { store } = services;
  await store.setTenantPolicy('default', { ...DEFAULT_POLICY, storageBytes: 12_000 }, 1);
  for (const folder of ['a', 'b']) await copy(folder);
  await admitBytes(services, 'default', { sha256: 'f'.repeat(64), size: 11_000 }, 1);
  await store.setTenantPolicy('default', { ...DEFAULT_POLICY, storageBytes: 8_000 }, 1);
  await expect(copy('c')).rejects.toMatchObject({ code: 'STORAGE_QUOTA' });
});

it('the copies together stay within the quota, and only those of finished jobs are deleted for it', async () => {
  const { copy, store, objects } = scene();
  await store.setTenantPolicy('default', { ...DEFAULT_POLICY, storageBytes: 25_000 }, 1);
  vi.spyOn(store, 'findJob').mockImplementation(async (id) => ({ state: id === 'b' ? 'done' : 'running' }));
  const copies = await Promise.all(['a', 'b', 'c'].map(copy));
  expect(await Promise.all(copies.map(({ sha256 }) => objects.head(sha256)))).toEqual([copies[0], null, copies[2]]);
  await expect(copy('d')).rejects.toMatchObject({ code: 'STORAGE_QUOTA' });
  expect(await copy('a')).toEqual(copies[0]);
});

it('a restarted coordinator counts and reuses the earlier copies, and replaces a lost one', async () => {
  const { copy, restart, store, objects } = scene();
  await store.setTenantPolicy('default', { ...DEFAULT_POLICY, storageBytes: 15_000 }, 1);
  vi.spyOn(store, 'findJob').mockResolvedValue({ state: 'running' });
  const first = await copy('a');
  restart();
  const put = vi.spyOn(objects, 'put');
  await expect(copy('b')).rejects.toMatchObject({ code: 'STORAGE_QUOTA' });
  expect(await copy('a')).toEqual(first);
  expect(put).not.toHaveBeenCalled();
  await objects.delete(first.sha256);
  expect(await objects.head((await copy('a')).sha256)).toEqual(first);
});

it('coordinators that copy at the same time stay within the quota together', async () => {
  const { copy, restart, store, objects } = scene();
  await store.setTenantPolicy('default', { ...DEFAULT_POLICY, storageBytes: 15_000 }, 1);
  vi.spyOn(store, 'findJob').mockResolvedValue({ state: 'running' });
  const put = vi.spyOn(objects, 'put');
  const results = await Promise.allSettled(
    ['a', 'b', 'c'].map((folder) => {
      restart();
      return copy(folder);
    }),
  );
  expect(results.flatMap(({ reason }) => reason?.code ?? [])).toEqual(['STORAGE_QUOTA', 'STORAGE_QUOTA']);
  const written = await Promise.all(put.mock.results.map(({ value }) => value));
  const stored = await Promise.all(written.map(({ sha256 }) => objects.head(sha256)));
  expect(stored).toEqual(results.map(({ value }) => value ?? null));
});

it('one tenant’s quota does not delete an equal copy of another tenant', async () => {
  const { copy, copyFor, store, objects } = scene();
  await store.setTenantPolicy('default', { ...DEFAULT_POLICY, storageBytes: 15_000 }, 1);
  const theirs = await copyFor('sales', 'a');
  for (const folder of ['a', 'b']) await copy(folder);
  expect(await objects.head(theirs.sha256)).toEqual(theirs);
});

it('a copy that a new job takes just before its deletion still counts', async () => {
  const { copy, copyFor, store } = scene();
  await store.setTenantPolicy('default', { ...DEFAULT_POLICY, storageBytes: 15_000 }, 1);
  vi.spyOn(store, 'findJob').mockImplementation(async (id) => ({ state: id === 'a' ? 'done' : 'running' }));
  await copy('a');
  vi.spyOn(store, 'copyTenants').mockImplementationOnce(() => copyFor('default', 'a', 2).then(() => ['default']));
  await expect(copy('b')).rejects.toMatchObject({ code: 'STORAGE_QUOTA' });
});
