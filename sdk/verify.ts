import { PublicKey } from '#contract/primitives.ts';
import { type ReceiptVerdict, verifyReceipt as verifyShardReceipt } from '#contract/receipts/verify-receipt.ts';
import { isAnswerReceipt, verifyAnswerReceipt } from '#contract/receipts/verify-answer.ts';
import { GridError } from '#runtime/errors.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';

/**
 * Verifies the receipt of a shard or of a completion, offline. Anything that is not a valid receipt gets a verdict with `ok: false`.
 *
 * @param options.gridKey the grid's public key in hex. Without it, the signer is not authenticated and the verdict has a warning.
 * @param options.text the completion's text, for the receipt of a completion
 * @throws GridError BAD_CONFIGURATION if `gridKey` is not a public key
 */
export function verifyReceipt(
  receipt: unknown,
  { gridKey, text }: { readonly gridKey?: string | undefined; readonly text?: string | undefined } = {},
): ReceiptVerdict {
  if (gridKey !== undefined && !PublicKey.safeParse(gridKey).success) {
    throw new GridError('BAD_CONFIGURATION', 'the grid key is not 64 hex digits', { path: 'gridKey', fix: '`corpgrid up` prints it' });
  }
  const tools = { sha256, verify, ...(gridKey !== undefined && { gridKey }) };
  return isAnswerReceipt(receipt)
    ? verifyAnswerReceipt(receipt, tools, text === undefined ? {} : { text })
    : verifyShardReceipt(receipt, tools);
}
