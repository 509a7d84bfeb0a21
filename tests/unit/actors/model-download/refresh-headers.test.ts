import { expect, it } from 'vitest';

import { inspectStoredModel } from '#actors/services/models/inspect-object.ts';
import { refreshHeaders } from '#actors/model-download/refresh-headers.ts';
import type { Services } from '#actors/services.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import type { StoredModelRow } from '#store/stored-models.ts';
import { encodeGguf } from '#tests/support/gguf/gguf-writer.ts';
import { tinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';

it.each(['layout', 'summary', 'callsTools'])(
  'a model that an older version stored gets its %s and keeps its context, also beside one whose file is missing',
  async (field) => {
    const [store, objects] = [createMemoryStore(), memoryObjects()];
    const services = { store, objects, log: logRecord() } as unknown as Services; // all that is used of them
    const file = objects.keep(encodeGguf(tinyLlama()));
    const { header } = await inspectStoredModel(objects, file);
    const { [field]: _missing, ...released } = header;
    const row = {
      name: 'old',
      ...file,
      chunks: 'c'.repeat(64),
      header: released,
      adapter: null,
      contextSize: 4_096,
      source: 'here',
      createdAt: 1,
    };
    await store.storeModel({ ...row, name: 'missing', sha256: 'd'.repeat(64) });
    await store.storeModel(row);

    const changed: StoredModelRow[] = [];
    expect(await refreshHeaders(services, (one) => changed.push(one))).toBe(false);
    await store.removeStoredModel('missing');
    expect(await refreshHeaders(services, (one) => changed.push(one))).toBe(true);
    expect(changed).toMatchObject([{ ...row, header }]);
    expect(await store.listStoredModels()).toEqual(changed);
  },
);
