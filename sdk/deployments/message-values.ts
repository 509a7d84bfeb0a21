import { MAX_VALUE_BYTES, PAYLOAD_PREVIEW_LENGTH } from '#contract/deployments/limits.ts';
import { pathOf } from '#contract/deployments/value-path.ts';
import { ExactNumber } from '#contract/json-value.ts';

import { classOf, contentsOf, fromClone, toClone } from './exact-values.ts';
import { previewOf } from './preview.ts';

/** Payloads, replies and the results of steps as text: empty for undefined, JSON if that is exact, and otherwise `~` and a clone in base64. */

function limited(text: string): string {
  if (Buffer.byteLength(text) <= MAX_VALUE_BYTES) return text;
  throw new RangeError(
    `a payload or a reply has at most ${MAX_VALUE_BYTES / 1024} KiB when encoded, and this one has ${Buffer.byteLength(text)} bytes`,
  );
}

/** @throws like `contentsOf`, and RangeError for a value that is too large */
export function encodeValue(value: unknown, root: string): string {
  if (value === undefined) return '';
  const contents = contentsOf(value, root);
  return limited(contents.isJson ? JSON.stringify(value) : `~${toClone(value, contents).toString('base64')}`);
}

/** As `encodeValue`. A clone is followed by a readable excerpt if that fits. */
export function encodePreviewed(value: unknown, root: string): string {
  const text = encodeValue(value, root);
  const previewed = text.startsWith('~') ? `${text} ${previewOf(value, PAYLOAD_PREVIEW_LENGTH)}` : text;
  return Buffer.byteLength(previewed) <= MAX_VALUE_BYTES ? previewed : text;
}

export function decodeValue(text: string): unknown {
  if (text === '') return undefined;
  return text.startsWith('~') ? fromClone(Buffer.from(text.slice(1).split(' ', 1).join(''), 'base64')) : JSON.parse(text);
}

/** What a part is, if JSON would falsify it. `converted` is the result of its `toJSON`, or else the part itself. */
function falsified(part: unknown, converted: unknown, isInArray: boolean): string | undefined {
  if (ArrayBuffer.isView(part)) return 'bytes';
  if (part instanceof Date && converted === null) return 'an invalid date';
  if (typeof converted === 'number') return Number.isFinite(converted) ? undefined : String(converted);
  if (converted === undefined) return isInArray ? 'undefined' : undefined;
  if (typeof converted !== 'object') return ['string', 'boolean'].includes(typeof converted) ? undefined : `a ${typeof converted}`;
  return converted === null || ['Object', 'Array'].includes(classOf(converted)) ? undefined : `an instance of ${classOf(converted)}`;
}

/** For plain HTTP and the CLI. A date becomes text, and an undefined property is left out. @throws like `encodeValue` */
export function encodeJson(value: unknown, root: string): string {
  const places = new Map<unknown, { readonly parent: unknown; readonly key: string }>();

  function checked(this: Readonly<Record<string, unknown>>, key: string, converted: unknown): unknown {
    const what = falsified(this[key], converted, Array.isArray(this));
    if (what === undefined) {
      if (typeof converted === 'object' && !places.has(converted)) places.set(converted, { parent: this, key });
      return root === 'payload' && Object.is(converted, -0) ? new ExactNumber('-0').toJSON() : converted;
    }
    const keys = [key];
    for (let place = places.get(this); place !== undefined; place = places.get(place.parent)) keys.unshift(place.key);
    const path = pathOf(root, keys.slice(1));
    throw Object.assign(new TypeError(`${path} is ${what}, which JSON cannot hold: convert it, or call with the SDK`), { path });
  }

  return limited(JSON.stringify(value, checked) ?? '');
}
