import { describe, expect, it } from 'vitest';

import { logLeaf } from '#contract/receipts/log-leaf.ts';
import { growthProblem, headProblem, isInLog, type LogGrowth } from '#contract/receipts/manifest-log.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { generateKeyPair } from '#runtime/identity/keys.ts';
import { verify } from '#runtime/identity/verify.ts';
import { entryOf, growthOf, headOf } from '#tests/support/proven-log.ts';

const key = generateKeyPair();
const tools = { sha256, verify };
const manifests = Array.from({ length: 12 }, (_, n) => ({ body: `{"job":${n}}`, signature: `${n}`.padStart(128, '0') }));
const leaves = manifests.map((manifest) => logLeaf(manifest, sha256));
const head = (size: number, by = key, of = leaves) => headOf(of.slice(0, size), by, 1_000 + size);
const growth = (from: number, to: number): LogGrowth => growthOf(leaves.slice(0, to), from, head(to));

describe('the manifest log', () => {
  it('proves the position of a manifest, and no other', () => {
    const log = head(12);
    for (const [position, manifest] of manifests.entries()) {
      const proof = entryOf(leaves, position, log);
      expect(isInLog(manifest, proof, sha256)).toBe(true);
      expect(isInLog({ ...manifest, signature: 'f'.repeat(128) }, proof, sha256)).toBe(false);
      expect(isInLog({ ...manifest, body: '{}' }, proof, sha256)).toBe(false);
      expect(isInLog(manifest, { ...proof, position: position + 1 }, sha256)).toBe(false);
    }
  });

  it('accepts no inner node as a manifest, and no manifest as another kind of leaf', () => {
    const [left, right] = leaves;
    const joined = Buffer.concat([left ?? new Uint8Array(), right ?? new Uint8Array()]).toString('latin1');
    const log = headOf(leaves.slice(0, 2), key);
    expect(isInLog({ body: joined, signature: '' }, { position: 0, log, proof: [] }, sha256)).toBe(false);
    // The zero bytes keep body and signature apart.
    expect(logLeaf({ body: 'a\0b', signature: 'c' }, sha256)).not.toEqual(logLeaf({ body: 'a', signature: 'c' }, sha256));
  });

  it('is consistent when it has grown or is unchanged', () => {
    for (const [from, to] of [
      [1, 12],
      [5, 6],
      [8, 12],
      [12, 12],
    ] as const)
      expect(growthProblem(head(from), growth(from, to), tools), `${from} to ${to}`).toBeNull();
  });

  it('is inconsistent when it was changed, truncated or signed with another key', () => {
    const forged = leaves.with(3, leaves[0] ?? new Uint8Array());
    const changed = growthOf(forged, 5, head(12, key, forged));
    expect(growthProblem(head(5), changed, tools)).toMatch(/was changed/);
    expect(growthProblem(head(12), growth(5, 6), tools)).toMatch(/had 12 manifests and has 6/);
    expect(growthProblem(head(5), growth(6, 12), tools)).toMatch(/starts at 6/);
    const other = generateKeyPair();
    expect(growthProblem(head(5), { ...growth(5, 12), log: head(12, other) }, tools)).toMatch(/signed with/);
    const renamed = { ...head(12, other), head: { ...head(12, other).head, gridKey: key.publicKey } };
    expect(growthProblem(head(5), { ...growth(5, 12), log: renamed }, tools)).toMatch(/signature/);
    expect(headProblem({ ...head(12), signature: '0'.repeat(128) }, key.publicKey, verify)).toMatch(/signature/);
  });

  it('that is empty has no head', () => {
    expect(() => headOf([], key)).toThrow(RangeError);
  });
});
