import { z } from 'zod';

import { canonicalJson } from '#runtime/identity/canonical.ts';

import type { Fence } from '../primitives.ts';

/**
 * Decides when two outputs are the same result. `bytes` compares their bytes, and `json` their canonical JSON (RFC 8785). The others allow
 * for small floating-point differences between honest machines: `absolute` |a − b| ≤ t, `relative` |a − b| ≤ t · max(|a|, |b|), `ulp` at
 * most t representable numbers apart. Everything else in a JSON output must be equal.
 *
 * A tolerance is not transitive (a ≈ b and b ≈ c, yet a ≉ c), so votes are not chained. In fence order, each vote joins the first group
 * whose *founder* (first member) it matches, or founds a new one; the founder's output represents the group. The groups do not depend on
 * the order of arrival, and any two members are within twice the tolerance. Pure and safe in browsers.
 */

const NUMBERS = {
  /** How the numbers are written: as JSON, or as little-endian floats one after the other. */
  format: z.enum(['json', 'f32', 'f64']).default('json'),
};

export const Comparator = z.discriminatedUnion('type', [
  z.strictObject({ type: z.literal('bytes') }),
  z.strictObject({ type: z.literal('json') }),
  z.strictObject({ type: z.literal('absolute'), tolerance: z.number().positive(), ...NUMBERS }),
  z.strictObject({ type: z.literal('relative'), tolerance: z.number().positive().max(0.5), ...NUMBERS }),
  z.strictObject({ type: z.literal('ulp'), tolerance: z.number().int().min(1).max(1_048_576), ...NUMBERS }),
]);
export type Comparator = z.infer<typeof Comparator>;
type ToleranceComparator = Extract<Comparator, { tolerance: number }>;

/** Larger outputs are equal only when their bytes are. */
export const COMPARABLE_BYTES = 1_048_576;

/** Deeper JSON is equal only when its bytes are. */
const MAX_DEPTH = 100;

/** A parsed output. An output that the comparator cannot parse is null instead, and is compared by its bytes only. */
export type Comparable = { readonly json: unknown } | { readonly canonical: string } | { readonly floats: Float32Array | Float64Array };

/** Reads an output. Never throws on hostile bytes. */
export function readComparable(comparator: Comparator, bytes: Uint8Array): Comparable | null {
  if (comparator.type === 'bytes' || bytes.length > COMPARABLE_BYTES) return null;
  if ('format' in comparator && comparator.format !== 'json') return readFloats(comparator.format, bytes);
  try {
    const json: unknown = JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes));
    return comparator.type === 'json' ? { canonical: canonicalJson(json) } : { json };
  } catch {
    return null;
  }
}

function readFloats(format: 'f32' | 'f64', bytes: Uint8Array): Comparable | null {
  const width = format === 'f32' ? 4 : 8;
  if (bytes.length % width !== 0) return null;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const floats = format === 'f32' ? new Float32Array(bytes.length / width) : new Float64Array(bytes.length / width);
  for (let i = 0; i < floats.length; i++)
    floats[i] = format === 'f32' ? view.getFloat32(i * width, true) : view.getFloat64(i * width, true);
  return { floats };
}

/** Whether two outputs with different bytes are equivalent. */
export function isSame(comparator: Comparator, a: Comparable | null, b: Comparable | null): boolean {
  if (a === null || b === null || comparator.type === 'bytes') return false;
  if ('canonical' in a) return 'canonical' in b && a.canonical === b.canonical;
  if (comparator.type === 'json') return false;
  if ('json' in a) return 'json' in b && sameJson(comparator, a.json, b.json, 0);
  if (!('floats' in b) || a.floats.length !== b.floats.length) return false;
  const { floats } = b;
  return a.floats.every((x, i) => isNear(comparator, x, floats[i] ?? Number.NaN, a.floats instanceof Float32Array));
}

function sameJson(comparator: ToleranceComparator, a: unknown, b: unknown, depth: number): boolean {
  if (typeof a === 'number' && typeof b === 'number') return isNear(comparator, a, b, false);
  if (typeof a !== 'object' || typeof b !== 'object' || a === null || b === null) return a === b;
  if (depth >= MAX_DEPTH || Array.isArray(a) !== Array.isArray(b)) return false;
  const names = Object.keys(a);
  if (names.length !== Object.keys(b).length) return false;
  const left = a as Record<string, unknown>;
  const right = b as Record<string, unknown>;
  return names.every((name) => Object.hasOwn(right, name) && sameJson(comparator, left[name], right[name], depth + 1));
}

function isNear({ type, tolerance }: ToleranceComparator, a: number, b: number, isFloat32: boolean): boolean {
  if (a === b || (Number.isNaN(a) && Number.isNaN(b))) return true;
  if (!Number.isFinite(a) || !Number.isFinite(b)) return false;
  if (type === 'absolute') return Math.abs(a - b) <= tolerance;
  if (type === 'relative') return Math.abs(a - b) <= tolerance * Math.max(Math.abs(a), Math.abs(b));
  const distance = rank(a, isFloat32) - rank(b, isFloat32);
  return distance <= BigInt(tolerance) && -distance <= BigInt(tolerance);
}

const scratch = new DataView(new ArrayBuffer(8));

/** The rank of a number among all representable floats, so that neighbours differ by one. Both zeros have rank 0. */
function rank(x: number, isFloat32: boolean): bigint {
  if (isFloat32) scratch.setFloat32(0, Math.abs(x));
  else scratch.setFloat64(0, Math.abs(x));
  const place = isFloat32 ? BigInt(scratch.getUint32(0)) : scratch.getBigUint64(0);
  return x < 0 ? -place : place;
}

/** The parts of a vote that comparing needs. */
export interface ComparedVote {
  readonly fence: Fence;
  readonly sha256: string;
  readonly value: Comparable | null;
}

/** The group of each vote, in the order of the votes. A group is identified by the digest of its first output. */
export function groupsOf(comparator: Comparator, votes: readonly ComparedVote[]): string[] {
  const ordered = votes.toSorted((a, b) => a.fence.epoch - b.fence.epoch || a.fence.seq - b.fence.seq);
  const founders: ComparedVote[] = [];
  const groups = new Map<ComparedVote, string>();
  for (const vote of ordered) {
    const founder = founders.find((f) => f.sha256 === vote.sha256 || isSame(comparator, f.value, vote.value));
    if (founder === undefined) founders.push(vote);
    groups.set(vote, (founder ?? vote).sha256);
  }
  return votes.map((vote) => groups.get(vote) ?? vote.sha256);
}
