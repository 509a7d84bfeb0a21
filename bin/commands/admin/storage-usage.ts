import { note, print, printJson, printTable } from '#bin/terminal/print.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { COUNTING_NOTE, deleteCommand, STORAGE_KINDS, type TenantStorage } from '#contract/data/storage.ts';

import { clientOf, type GridOptions } from '../settings.ts';

export type StorageOptions = GridOptions & { readonly tenant?: string; readonly storage?: true; readonly discardUploads?: true };

export function noteCounting(list: readonly TenantStorage[]): void {
  const tenants = list.flatMap(({ tenant, isCounting }) => (isCounting ? tenant : []));
  if (tenants.length > 0) note(`the stored size of ${tenants.join(', ')} is out of date: ${COUNTING_NOTE}`);
}

/** `corpgrid usage --storage`. */
export async function showStorage(options: StorageOptions): Promise<void> {
  const client = clientOf(options);
  const list = options.discardUploads ? [await client.discardUploads(options.tenant)] : await client.tenantStorage(options.tenant);
  noteCounting(list);
  if (options.json) return printJson(list);
  printTable(
    ['TENANT', 'STORED', 'QUOTA', ...STORAGE_KINDS.map((kind) => kind.toUpperCase())],
    list.map(({ tenant, usedBytes, quotaBytes, kinds }) => [
      tenant,
      sizeText(usedBytes),
      quotaBytes === null ? 'none' : sizeText(quotaBytes),
      ...STORAGE_KINDS.map((kind) => (kinds[kind] === 0 ? '-' : sizeText(kinds[kind]))),
    ]),
  );
  const largest = list.flatMap(({ tenant, largest: things }) =>
    things.map((thing) => [tenant, sizeText(thing.bytes), deleteCommand(thing)]),
  );
  if (largest.length === 0) return;
  print('');
  printTable(['TENANT', 'LARGEST', 'TO DELETE IT'], largest);
}
