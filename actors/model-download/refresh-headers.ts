import type { Services } from '#actors/services.ts';
import { parseGgufHeader } from '#contract/gguf/gguf-header.ts';
import type { StoredModelRow } from '#store/stored-models.ts';

import { readHeader } from '#actors/services/models/check-model.ts';
import { objectFile } from '#actors/services/models/inspect-object.ts';

/**
 * Reads the header of each model that an earlier release stored with fewer facts, so that it gets the current memory estimate,
 * description and routing.
 *
 * @returns false if one of them could not be read now
 */
export async function refreshHeaders(
  { store, objects, log }: Services<'listStoredModels' | 'updateStoredModel'>,
  changed: (row: StoredModelRow) => void,
): Promise<boolean> {
  let isComplete = true;
  for (const { name, sha256, size, header } of await store.listStoredModels()) {
    if (header.layout !== undefined && header.summary !== undefined && header.callsTools !== undefined) continue;
    try {
      const row = await store.updateStoredModel(
        { name, sha256 },
        { header: await readHeader(objectFile(objects, { sha256, size }), parseGgufHeader) },
      );
      if (row !== null) changed(row);
    } catch (error) {
      log.warn({ model: name, error }, 'the header of a stored model could not be read; its memory estimate may be too high');
      isComplete = false;
    }
  }
  return isComplete;
}
