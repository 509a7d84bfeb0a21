import { isTooDeep, MAX_JSON_DEPTH } from '#contract/json-depth.ts';
import { GridError, messageOf } from '#runtime/errors.ts';

import { encodeValue } from './message-values.ts';

/** A request nests the payload three levels deep: `{ calls: [{ payload }] }`. */
const MAX_DEPTH = MAX_JSON_DEPTH - 3;

function refusePrototypes(key: string, value: unknown): unknown {
  const hasPrototype = key === 'constructor' && typeof value === 'object' && value !== null && Object.hasOwn(value, 'prototype');
  if (key === '__proto__' || hasPrototype)
    throw new TypeError(
      `a payload cannot have the key ${hasPrototype ? 'constructor.prototype' : key}: rename it, or send the value as text`,
    );
  return value;
}

/**
 * A copy of the payload, because the caller may change it before a repetition, and its length as JSON. It refuses what the gateway's JSON
 * parser would, which fails all calls of a request.
 *
 * @throws GridError TOO_LARGE, BAD_REQUEST
 */
export function checkedPayload(given: unknown): { readonly payload: unknown; readonly length: number } {
  try {
    const text = encodeValue(given, true);
    const payload: unknown =
      text === '' ? undefined : JSON.parse(text, /"(?:__proto__|prototype)":/.test(text) ? refusePrototypes : undefined);
    if (isTooDeep(payload, MAX_DEPTH)) throw new TypeError(`a payload may have at most ${MAX_DEPTH} levels: flatten it`);
    return { payload, length: text.length };
  } catch (cause) {
    throw new GridError(cause instanceof RangeError ? 'TOO_LARGE' : 'BAD_REQUEST', messageOf(cause), { path: 'payload', cause });
  }
}
