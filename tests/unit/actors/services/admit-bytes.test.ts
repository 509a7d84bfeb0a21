import { expect, it } from 'vitest';

import { fullTenants, measureStorage } from '#actors/services/storage/admit-bytes.ts';
import { DEFAULT_POLICY } from '#store/tenant-policy.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';

it('a call is not admitted, only to time out, just after its tenant was measured as full', async () => {
  const services = { store: createMemoryStore() };
  expect(await fullTenants(services, 0)).toEqual([]);
  await services.store.setTenantPolicy('shop', { ...DEFAULT_POLICY, storageBytes: 0 }, 0);
  await measureStorage(services, 'shop', 0);
  expect(await fullTenants(services, 0)).toEqual(['shop']);
});

it('a shared measurement is cancelled when its last caller has left', async () => {
  const started = Promise.withResolvers<AbortSignal>();
  const services = { store: { measureStorage: (_tenant, _at, signal) => (started.resolve(signal), new Promise(() => {})) } };
  const callers = [new AbortController(), new AbortController()];
  for (const { signal } of callers) void measureStorage(services, 'shop', 0, signal);
  const query = await started.promise;
  expect(callers.map((caller) => (caller.abort(), query.aborted))).toEqual([false, true]);
});
