import { storeRangeTable } from '#actors/services/models/range-hashes.ts';
import type { Services } from '#actors/services.ts';
import type { SliceDelivery } from '#contract/gguf/range-table.ts';
import type { ObjectRef } from '#runtime/objects/objects.ts';
import type { StoredModelRow } from '#store/stored-models.ts';

import { DELIVERY_TTL_SECONDS } from '../model-delivery.ts';

/**
 * Gives agents the URLs for downloading parts of one stored model. The first split reads the whole file to make its range table, which has
 * the positions and hashes of the tensors.
 */
export class SliceSource {
  readonly #services: Services<'updateStoredModel'>;
  readonly #onRecorded: (row: StoredModelRow) => void;
  readonly #stop = new AbortController();
  #making: Promise<ObjectRef> | undefined;
  /** The hash of the table, if this pool has made it. */
  made: string | undefined;

  /** @param onRecorded passes the row with the table to all coordinators, whose later pools would otherwise read the file again */
  constructor(services: Services<'updateStoredModel'>, onRecorded: (row: StoredModelRow) => void) {
    this.#services = services;
    this.#onRecorded = onRecorded;
  }

  async deliveryOf(row: StoredModelRow): Promise<Omit<SliceDelivery, 'layers'>> {
    const { objects } = this.#services;
    const known = this.made ?? row.rangeTable;
    const table =
      (known === undefined ? null : await objects.head(known)) ??
      (await (this.#making ??= this.#make(row).finally(() => (this.#making = undefined))));
    return {
      table: { sha256: table.sha256, size: table.size, get: await objects.presignGet(table, DELIVERY_TTL_SECONDS) },
      get: await objects.presignGet({ sha256: row.sha256, size: row.size }, DELIVERY_TTL_SECONDS),
    };
  }

  close(): void {
    this.#stop.abort();
  }

  async #make({ name, sha256, size }: StoredModelRow): Promise<ObjectRef> {
    const { objects, store, log } = this.#services;
    const table = await storeRangeTable(objects, { sha256, size }, this.#stop.signal);
    this.made = table.sha256;
    // A failure to record the table is harmless: a later pool makes it again.
    await store
      .updateStoredModel({ name, sha256 }, { rangeTable: table.sha256 })
      .then((row) => row !== null && this.#onRecorded(row))
      .catch((error: unknown) => log.warn({ model: name, error }, 'range table not recorded'));
    return table;
  }
}
