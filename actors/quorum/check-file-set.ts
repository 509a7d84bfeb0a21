import type { ObjectRef } from '#contract/primitives.ts';
import { FileSetError, outputsProblem, readFileSet } from '#runtime/files/file-set.ts';
import type { Objects } from '#runtime/objects/objects.ts';

/**
 * Why a result cannot be a shard's declared outputs, or null. Only its listing is read: the client checks the contents against the listing
 * while it downloads them. An object that is missing is refused by another check.
 */
export async function fileSetProblem(
  objects: Pick<Objects, 'open'>,
  output: ObjectRef,
  bytes: Uint8Array | undefined,
): Promise<string | null> {
  const source = bytes === undefined ? (await objects.open(output.sha256))?.stream : [bytes];
  if (source === undefined) return null;
  try {
    return await readFileSet(source, (listing) => outputsProblem(listing, output.size));
  } catch (error) {
    if (error instanceof FileSetError) return error.message;
    throw error;
  }
}
