import type { FileDelivery, ModelDelivery } from '#contract/agent/agent-link.ts';
import { GridError } from '#runtime/errors.ts';
import type { Objects } from '#runtime/objects/objects.ts';
import type { StoredModelRow } from '#store/stored-models.ts';

/** Long enough for a large file over an office network; a device that needs longer gets a new URL. */
export const DELIVERY_TTL_SECONDS = 6 * 3_600;

/**
 * The download URLs and load parameters of a stored model's files.
 *
 * @throws GridError OBJECT_MISSING when one of the files is gone
 */
export async function deliveryOf(objects: Objects, row: StoredModelRow, contextSize: number): Promise<ModelDelivery> {
  const { adapter, projector, sha256: base } = row;
  const file = {
    ...(await fileDeliveryOf(objects, row)),
    contextSize,
    ...(projector && { projector: { sha256: projector.sha256, ...(await fileDeliveryOf(objects, projector)) } }),
  };
  if (adapter === null) return file;
  return { ...file, adapter: { sha256: adapter.sha256, scale: adapter.scale, base, ...(await fileDeliveryOf(objects, adapter)) } };
}

async function fileDeliveryOf(objects: Objects, file: Pick<StoredModelRow, 'sha256' | 'size' | 'chunks'>): Promise<FileDelivery> {
  const chunks = await objects.head(file.chunks);
  if (chunks === null) throw new GridError('OBJECT_MISSING', `object ${file.chunks} is missing from the store`);
  const get = await objects.presignGet({ sha256: file.sha256, size: file.size }, DELIVERY_TTL_SECONDS);
  const getChunks = await objects.presignGet(chunks, DELIVERY_TTL_SECONDS);
  return { size: file.size, get, chunks: { ...chunks, get: getChunks } };
}
