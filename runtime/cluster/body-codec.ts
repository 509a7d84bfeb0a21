import { Packr } from 'msgpackr';

import { Refusal, type RefusalDetail } from '#runtime/actor/errors.ts';
import { ActorRef } from '#runtime/actor/ref.ts';
import { GridError, isListed } from '#runtime/errors.ts';

/** The serialized form of an actor ref: the node of the actor, and its name there. */
export interface RemoteAddress {
  readonly node: string;
  readonly name: string;
  readonly protocol: string;
}

export interface BodyCodec {
  encode(value: unknown): Uint8Array;
  /** @throws if `encode` did not produce the bytes */
  decode(bytes: Uint8Array): unknown;
}

/** An actor ref or a refusal is encoded as a Map whose only key is one of these tags. */
const ACTOR_REF_TAG = '$actor';
const REFUSAL_TAG = '$refusal';

/**
 * Serializes payloads. Plain data, byte arrays, maps and refusals are encoded as they are. Actor refs, at any depth, are replaced by
 * addresses from which another node can create a ref.
 */
export function createBodyCodec(addresses: {
  readonly toAddress: (ref: ActorRef) => RemoteAddress;
  readonly toRef: (address: RemoteAddress) => ActorRef;
}): BodyCodec {
  // msgpackr's record definitions last only for their message. Objects stay objects, and maps stay maps.
  const packr = new Packr({ useRecords: true, maxSharedStructures: 0, mapsAsObjects: false, copyBuffers: true });

  function toEncodable(value: unknown): unknown {
    if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return value;
    if (value instanceof ActorRef) return new Map([[ACTOR_REF_TAG, addresses.toAddress(value)]]);
    if (Refusal.is(value)) return new Map([[REFUSAL_TAG, { code: value.code, message: value.message, detail: detailOf(value) }]]);
    if (Array.isArray(value)) return value.map(toEncodable);
    if (value instanceof Map) return new Map([...value].map(([key, one]) => [key, toEncodable(one)]));
    return mapFields(Object.getPrototypeOf(value) === Object.prototype ? value : { ...value }, toEncodable);
  }

  function fromDecoded(value: unknown): unknown {
    if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return value;
    if (Array.isArray(value)) return value.map(fromDecoded);
    if (value instanceof Map) {
      const address: unknown = value.get(ACTOR_REF_TAG);
      if (address !== undefined) return addresses.toRef(address as RemoteAddress);
      const refusal: unknown = value.get(REFUSAL_TAG);
      if (refusal !== undefined) return refusalOf(refusal as { code: string; message: string; detail: RefusalDetail });
      return new Map([...value].map(([key, one]: [unknown, unknown]) => [key, fromDecoded(one)]));
    }
    return mapFields(value, fromDecoded);
  }

  return {
    encode: (value) => packr.pack(toEncodable(value)),
    decode: (bytes) => fromDecoded(packr.unpack(bytes)),
  };
}

/**
 * Maps the fields of an object. If none changes, as in most messages, it returns the object itself, because copying is the largest cost
 * here.
 */
function mapFields(object: object, change: (value: unknown) => unknown): object {
  const before = object as Record<string, unknown>;
  let after = before;
  for (const key of Object.keys(before)) {
    const value = change(before[key]);
    if (value === before[key]) continue;
    if (after === before) after = { ...before };
    after[key] = value;
  }
  return after;
}

function detailOf({ path, fix, retryAfterMs }: Refusal): RefusalDetail {
  return {
    ...(path === undefined ? {} : { path }),
    ...(fix === undefined ? {} : { fix }),
    ...(retryAfterMs === undefined ? {} : { retryAfterMs }),
  };
}

function refusalOf({ code, message, detail }: { code: string; message: string; detail: RefusalDetail }): Refusal {
  const refusal = new Refusal(code, message, detail);
  return isListed(refusal) ? new GridError(refusal.code, message, detail) : refusal;
}
