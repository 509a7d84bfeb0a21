import { inspect, isDeepStrictEqual } from 'node:util';

import { classOf, contentsOf, digestOf, hashOf } from './exact-values.ts';
import { decodeValue, encodeValue } from './message-values.ts';

/** A schema's defaults and transforms may use random numbers or the time, so a retry gets the output of the first try. */

/** A part that cannot be stored, such as a `URL`, is computed again and must have the same `digest`. */
type Output =
  | { readonly value: unknown }
  | { readonly parts: readonly (readonly [key: string, part: Output])[] }
  | { readonly digest: string };

/** The record of an output that equals the payload. */
export const UNCHANGED = '';

const isPlain = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && ['Object', 'Array'].includes(classOf(value));

function outputOf(value: unknown, parents: readonly unknown[]): Output {
  try {
    contentsOf(value, 'payload');
    return { value };
  } catch {
    if (!isPlain(value) || parents.includes(value))
      return { digest: hashOf(inspect(value, { depth: 20, maxArrayLength: null, maxStringLength: null })) };
    return { parts: Object.entries(value).map(([key, part]) => [key, outputOf(part, [...parents, value])]) };
  }
}

/** The output may be frozen, so this returns a copy. */
function restored(value: unknown, output: Output): unknown {
  if ('value' in output) return output.value;
  if (!isPlain(value) || 'digest' in output) return value;
  const copy = (Array.isArray(value) ? value.slice() : { ...value }) as Record<string, unknown>;
  for (const [key, part] of output.parts) if (Object.hasOwn(copy, key)) copy[key] = restored(copy[key], part);
  return copy;
}

/** @param payload encoded, because a schema may have changed the decoded one in place */
export function recordOfOutput(payload: string, value: unknown): string {
  if (isDeepStrictEqual(decodeValue(payload), value)) return UNCHANGED;
  const output = outputOf(value, []);
  try {
    return encodeValue(output, 'payload');
  } catch {
    return encodeValue({ digest: digestOf(output, 'kept') }, 'payload');
  }
}

/** The schema's new output, with the parts that an earlier try has recorded. */
export function withRecordedOutput(payload: string, value: unknown, record: string): unknown {
  return record === UNCHANGED ? decodeValue(payload) : restored(value, decodeValue(record) as Output);
}

export function isSameOutput(record: string, other: string): boolean {
  return record === other || digestOf(decodeValue(record), 'kept') === digestOf(decodeValue(other), 'kept');
}
