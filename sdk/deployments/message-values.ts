import { MAX_VALUE_BYTES, PAYLOAD_PREVIEW_LENGTH } from '#contract/deployments/limits.ts';

import { decode, encode } from '../workers/values.ts';
import { previewOf } from './preview.ts';

/** Payloads and replies as text. Clients exchange JSON with an entity, and entities exchange structured clones. */

const warned = new Set<string>();

/** What JSON makes of a value that it changes: the name of its kind, and what arrives. */
function changeOf(original: unknown, encoded: unknown, isInArray: boolean): readonly [string, string] | undefined {
  if (typeof original === 'number') return Number.isFinite(original) ? undefined : [String(original), 'null'];
  if (original === undefined) return isInArray ? ['undefined', 'null'] : undefined;
  if (typeof original === 'function' || typeof original === 'symbol') return [`a ${typeof original}`, isInArray ? 'null' : 'nothing'];
  if (typeof original !== 'object' || original === null) return undefined;
  const isPlain = Array.isArray(original) || Object.prototype.toString.call(original) === '[object Object]';
  if (isPlain && original === encoded) return undefined;
  const name = (original.constructor as { readonly name?: string } | undefined)?.name ?? 'Object';
  return [`a value of type ${name}`, typeof encoded === 'string' ? 'text' : encoded === null ? 'null' : 'a plain value'];
}

function checked(this: Readonly<Record<string, unknown>>, key: string, value: unknown): unknown {
  if (value instanceof Map || value instanceof Set)
    throw new TypeError(
      `a ${value.constructor.name} cannot be sent between a client and an entity as JSON: convert it to an array or an object`,
    );
  const [kind, arrival] = changeOf(this[key], value, Array.isArray(this)) ?? [];
  if (kind === undefined || warned.has(kind)) return value;
  warned.add(kind);
  const place = key === '' ? '' : ` at ${JSON.stringify(key)}`;
  const text = `${kind}${place} arrives as ${arrival}, because clients and deployed entities exchange JSON. Convert it before you send it`;
  process.emitWarning(text, { code: 'CORPGRID_CHANGED_VALUE' });
  return value;
}

/** @throws for a value that cannot be encoded, or is too large */
export function encodeValue(value: unknown, asJson: boolean): string {
  if (value === undefined) return '';
  const text = asJson
    ? ((JSON.stringify(value, checked) as string | undefined) ?? '')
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
