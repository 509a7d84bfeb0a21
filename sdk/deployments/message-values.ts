import { MAX_VALUE_BYTES, PAYLOAD_PREVIEW_LENGTH } from '#contract/deployments/limits.ts';

import { decode, encode } from '../workers/values.ts';
import { previewOf } from './preview.ts';

/** Payloads and replies as text. Clients exchange JSON with an entity, and entities exchange structured clones. */

function lossless(_key: string, value: unknown): unknown {
  if (!(value instanceof Map || value instanceof Set)) return value;
  throw new TypeError(
    `a ${value.constructor.name} cannot be sent between a client and an entity as JSON: convert it to an array or an object`,
  );
}

/** @throws for a value that cannot be encoded, or is too large */
export function encodeValue(value: unknown, asJson: boolean): string {
  if (value === undefined) return '';
  const text = asJson
    ? ((JSON.stringify(value, lossless) as string | undefined) ?? '')
    : `~${Buffer.from(encode(value)).toString('base64')}`;
  if (Buffer.byteLength(text) <= MAX_VALUE_BYTES) return text;
  throw new RangeError(
    `a payload or a reply has at most ${MAX_VALUE_BYTES / 1024} KiB when encoded, and this one has ${Buffer.byteLength(text)} bytes`,
  );
}

/** The payload of a message to an entity, followed by a readable JSON excerpt if that fits. @throws like `encodeValue` */
export function encodePreviewed(value: unknown): string {
  const text = encodeValue(value, false);
  const previewed = text === '' ? '' : `${text} ${previewOf(value, PAYLOAD_PREVIEW_LENGTH)}`;
  return Buffer.byteLength(previewed) <= MAX_VALUE_BYTES ? previewed : text;
}

export function decodeValue(text: string): unknown {
  if (text === '') return undefined;
  return text.startsWith('~') ? decode(Buffer.from(text.slice(1).split(' ', 1).join(''), 'base64')) : JSON.parse(text);
}
