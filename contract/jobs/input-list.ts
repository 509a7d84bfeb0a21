import { z } from 'zod';

import { fromHex, toHex } from '../hex.ts';
import { Body, INLINE_LIMIT } from '../primitives.ts';

/**
 * The inputs of a shard that are too many for one message: an object that has a line of JSON for each, in their order, small ones with
 * their bytes in hex.
 */

/** What agents say that take such a list. */
export const INPUT_LISTS = 'input-lists';

const Line = Body.extend({
  bytes: z
    .string()
    .max(2 * INLINE_LIMIT)
    .optional(),
});

export function inputLine({ bytes, ...body }: Body): string {
  return JSON.stringify(bytes === undefined ? body : { ...body, bytes: toHex(bytes) });
}

/** @throws when the line is none that `inputLine` makes */
export function readInputLine(line: string): Body {
  const { bytes, ...body } = Line.parse(JSON.parse(line));
  return bytes === undefined ? body : { ...body, bytes: fromHex(bytes) };
}
