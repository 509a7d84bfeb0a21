import { createReadStream } from 'node:fs';

import { mapBounded } from '#runtime/map-bounded.ts';
import type { ObjectRef } from '#runtime/objects/objects.ts';

/**
 * The objects of a snapshot, in a file, because a grid may have more than fit into memory. Each line is a hash, a space, 1 if the object is
 * required or else 0, a space and the size. The lines are sorted.
 */

export interface ListedObject extends ObjectRef {
  /** The snapshot refers to it, and work does not continue without it. */
  readonly isRequired: boolean;
}

/** Up to this size, the calls for an object cost more than its bytes. It is read synchronously, and stored in a batch. */
export const SMALL_BYTES = 64 * 1024;
const MAX_PARALLEL_OBJECTS = 8;

/** Yields several hundred objects at a time. */
export async function* readObjectList(file: string): AsyncGenerator<ListedObject[]> {
  let rest = '';
  for await (const chunk of createReadStream(file, 'latin1') as AsyncIterable<string>) {
    const lines = (rest + chunk).split('\n');
    rest = lines.pop() ?? '';
    yield lines.map((line) => ({ sha256: line.slice(0, 64), isRequired: line[65] === '1', size: Number(line.slice(67)) }));
  }
}

/** Works on a few objects at a time. Unlike `mapBounded`, it reports a failure only when no call is in progress, so a cleanup can follow. */
export async function inParallel<T>(items: readonly T[], work: (item: T) => Promise<void>): Promise<void> {
  const errors: unknown[] = [];
  await mapBounded(items, MAX_PARALLEL_OBJECTS, async (item) => {
    if (errors.length === 0) await work(item).catch((error: unknown) => void errors.push(error));
  });
  if (errors.length > 0) throw errors[0];
}
