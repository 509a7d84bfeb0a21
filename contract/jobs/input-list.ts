import { z } from 'zod';

import { fromHex, toHex } from '../hex.ts';
import { Body, INLINE_LIMIT } from '../primitives.ts';

/**
 * The inputs of a shard that are too many for one message: an object with one JSON line per input, in order. Small inputs are inlined as
 * hex.
 */

const Line = Body.extend({
  bytes: z
    .string()
    .max(2 * INLINE_LIMIT)
    .optional(),
});

export function inputLine({ bytes, ...body }: Body): string {
  return JSON.stringify(bytes === undefined ? body : { ...body, bytes: toHex(bytes) });
}

/** @throws if the line is not in the format of `inputLine` */
export function readInputLine(line: string): Body {
  const { bytes, ...body } = Line.parse(JSON.parse(line));
  return bytes === undefined ? body : { ...body, bytes: fromHex(bytes) };
}
