import type { DeviceRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

/** A cache of the devices that have signed or audited completions. */
export class KnownDevices {
  readonly #store: Pick<Store, 'findDevice'>;
  readonly #rows = new Map<string, DeviceRow>();

  constructor(store: Pick<Store, 'findDevice'>) {
    this.#store = store;
  }

  async find(id: string, refresh = false): Promise<DeviceRow | null> {
    const known = this.#rows.get(id);
    if (known !== undefined && !refresh) return known;
    const row = await this.#store.findDevice(id);
    if (row !== null) this.#rows.set(id, row);
    return row;
  }

  /** Reads the devices again, because an admin may have withdrawn the trust. */
  async trustedAmong(ids: readonly string[]): Promise<string[]> {
    const found = await Promise.all(ids.map((device) => this.find(device, true)));
    return found.flatMap((row) => (row?.trusted === true ? [row.id] : []));
  }
}
