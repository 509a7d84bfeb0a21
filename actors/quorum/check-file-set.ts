import type { ObjectRef } from '#contract/primitives.ts';
import { MAX_BATCH_BYTES } from '#runtime/chunks/object-batch.ts';
import { FileSetError, outputsProblem, readFileSet } from '#runtime/files/file-set.ts';
import type { Objects } from '#runtime/objects/objects.ts';

/**
 * Why a result cannot be a shard's declared outputs, or null. Only its listing is read: the client checks the contents against the listing
 * while it downloads them. An object that is missing is refused by another check.
 */
export async function fileSetProblem(
  objects: Pick<Objects, 'open' | 'openUnchecked'>,
  output: ObjectRef,
  bytes: Uint8Array | undefined,
): Promise<string | null> {
  // The hash of a large object is known only at its end.
  const open = (output.size > MAX_BATCH_BYTES && objects.openUnchecked) || objects.open;
  const source = bytes === undefined ? (await open.call(objects, output.sha256))?.stream : [bytes];
  if (source === undefined) return null;
  try {
    return await readFileSet(source, (listing) => outputsProblem(listing, output.size));
  } catch (error) {
    if (error instanceof FileSetError) return error.message;
    throw error;
  }
}
