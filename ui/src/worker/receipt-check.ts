import { sha256 } from '@noble/hashes/sha2.js';

import type { Fence } from '#contract/primitives.ts';
import { Receipt } from '#contract/receipts/receipt.ts';
import { verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { verifyPure } from '#runtime/identity/verify-pure.ts';

/** The shard that the page shows. A valid receipt of another shard or output does not prove it. */
export interface Claim {
  readonly job: string;
  readonly shard: number;
  /** SHA-256 of the output that the page shows. */
  readonly output: string | null;
}

export interface ReceiptFinding {
  /** Every check passed, and the receipt matches the claim. */
  readonly valid: boolean;
  /** The public key that sealed the job, in hex; empty if the document is not a receipt. */
  readonly gridKey: string;
  readonly votes: readonly { readonly device: string; readonly fence: Fence; readonly valid: boolean }[];
  /** One sentence per failed check. */
  readonly reasons: readonly string[];
}

/** Never throws: anything that is not a receipt is invalid. */
export function checkReceipt(raw: unknown, claim: Claim): ReceiptFinding {
  // `verifyReceipt` has one check for all votes. Recording its results avoids verifying each vote again, at 2 ms each.
  const verified = new Map<string, boolean>();
  const verify = (signature: string, message: Uint8Array, publicKey: string): boolean => {
    const valid = verifyPure(signature, message, publicKey);
    verified.set(`${signature} ${publicKey}`, valid);
    return valid;
  };
  const verdict = verifyReceipt(raw, { sha256, verify });
  const reasons = verdict.checks.filter((check) => !check.ok).map((check) => check.detail);
  const parsed = Receipt.safeParse(raw);
  if (!parsed.success) return { valid: false, gridKey: '', votes: [], reasons };

  const { manifest, leaf } = parsed.data;
  if (manifest.job !== claim.job || leaf.shard !== claim.shard) reasons.push('the receipt is about another shard');
  else if (leaf.output.sha256 !== claim.output) reasons.push('the receipt is about another output than the one shown here');
  const votes = leaf.votes.map(({ device, fence, signature, publicKey }) => ({
    device,
    fence,
    valid: verified.get(`${signature} ${publicKey}`) === true,
  }));
  return { valid: verdict.ok && reasons.length === 0, gridKey: manifest.gridKey, votes, reasons };
}
