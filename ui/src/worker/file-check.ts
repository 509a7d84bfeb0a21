import { sha256 } from '@noble/hashes/sha2.js';

import { toHex } from '#contract/hex.ts';
import { AnswerReceipt } from '#contract/receipts/answer-receipt.ts';
import type { SignedKeyList } from '#contract/receipts/former-keys.ts';
import { Receipt } from '#contract/receipts/receipt.ts';
import { type ReceiptChecks, type ReceiptVerdict, verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { isAnswerReceipt, verifyAnswerReceipt } from '#contract/receipts/verify-answer.ts';
import { verifyPure } from '#runtime/identity/verify-pure.ts';

import { MAX_RECEIPT_BYTES, type ReadReceipts, readReceipts } from './receipt-files.ts';

export interface FileCheckOptions {
  /** The public key that must have signed the receipts. */
  readonly gridKey: string;
  readonly formerKeys?: SignedKeyList | undefined;
  /** The text of a completion, to compare with its receipt. */
  readonly text?: string | undefined;
}

export interface FileCheck {
  readonly valid: number;
  readonly invalid: number;
  /** Equal failures are listed once, with their number and the first receipt that has them. */
  readonly failures: readonly { readonly check: string; readonly detail: string; readonly count: number; readonly first: string }[];
  readonly warnings: readonly string[];
  /** Files without receipts. */
  readonly unread: readonly { readonly name: string; readonly cause: string }[];
  /** What the valid receipts are about. */
  readonly subjects: readonly string[];
  readonly hasCompletion: boolean;
  /** All checks, if there is exactly one receipt. */
  readonly checks: ReceiptVerdict['checks'];
}

const MAX_LISTED = 20;
const PROGRESS_EVERY = 50;

/** Verifies all receipts in the files. `onProgress` gets the number of receipts that are done. */
export async function checkFiles(
  files: readonly File[],
  options: FileCheckOptions,
  onProgress: (done: number) => void,
): Promise<FileCheck> {
  const { gridKey, formerKeys, text } = options;
  const tools: ReceiptChecks = { sha256, verify: cachedVerify(), gridKey, ...(formerKeys && { formerKeys }) };
  const failures = new Map<string, { check: string; detail: string; count: number; first: string }>();
  const warnings = new Set<string>();
  const subjects = new Subjects();
  const unread: { name: string; cause: string }[] = [];
  let valid = 0;
  let invalid = 0;
  let hasCompletion = false;
  let checks: FileCheck['checks'] = [];
  for (const file of files) {
    const read = await readFile(file);
    if ('cause' in read) {
      unread.push({ name: file.name, cause: read.cause });
      continue;
    }
    for (const [index, receipt] of read.receipts.entries()) {
      hasCompletion ||= isAnswerReceipt(receipt);
      const verdict = isAnswerReceipt(receipt) ? verifyCompletion(receipt, tools, text) : verifyReceipt(receipt, tools);
      ({ checks } = verdict);
      if (verdict.ok) {
        valid += 1;
        subjects.add(receipt);
        for (const warning of verdict.warnings) warnings.add(warning);
      } else invalid += 1;
      for (const { name, detail } of checks.filter(({ ok }) => !ok)) {
        const first = read.receipts.length === 1 ? file.name : `receipt ${index} of ${file.name}`;
        const known = failures.get(name + detail) ?? { check: name, detail, count: 0, first };
        failures.set(name + detail, { ...known, count: known.count + 1 });
      }
      if ((valid + invalid) % PROGRESS_EVERY === 0) onProgress(valid + invalid);
    }
  }
  return {
    valid,
    invalid,
    failures: [...failures.values()].slice(0, MAX_LISTED),
    warnings: [...warnings].slice(0, MAX_LISTED),
    unread,
    subjects: subjects.lines().slice(0, MAX_LISTED),
    hasCompletion,
    checks: valid + invalid === 1 ? checks : [],
  };
}

async function readFile(file: File): Promise<ReadReceipts> {
  if (file.size > MAX_RECEIPT_BYTES) return { cause: 'it is larger than 256 MiB; use `corpgrid verify`' };
  const buffer = await file.arrayBuffer().catch(() => null);
  return buffer === null
    ? { cause: 'it cannot be read; for a results folder, choose its receipts.json' }
    : readReceipts(new Uint8Array(buffer));
}

/** Pasted text often gains a line break at its end. */
function verifyCompletion(receipt: unknown, tools: ReceiptChecks, text: string | undefined): ReceiptVerdict {
  const exact = verifyAnswerReceipt(receipt, tools, text === undefined ? {} : { text });
  if (exact.ok || text?.endsWith('\n') !== true) return exact;
  const trimmed = verifyAnswerReceipt(receipt, tools, { text: text.slice(0, -1) });
  return trimmed.ok ? { ...trimmed, warnings: [...trimmed.warnings, 'the line break at the end of the text is not signed'] } : exact;
}

/** The receipts of a job share the signatures of its manifest and of vote batches, and each verification takes 2 ms. */
function cachedVerify(): ReceiptChecks['verify'] {
  const known = new Map<string, boolean>();
  return (signature, message, publicKey) => {
    const key = `${signature} ${publicKey} ${toHex(sha256(message))}`;
    const isValid = known.get(key) ?? verifyPure(signature, message, publicKey);
    known.set(key, isValid);
    return isValid;
  };
}

class Subjects {
  readonly #jobs = new Map<string, { readonly total: number; readonly shards: Set<number> }>();
  readonly #completions = new Set<string>();

  /** @param valid a receipt that has passed its checks */
  add(valid: unknown): void {
    if (isAnswerReceipt(valid)) {
      const { manifest, statement } = AnswerReceipt.parse(valid);
      this.#completions.add(`Completion ${manifest.answer} of ${manifest.modelName}, signed by ${statement.device}`);
      return;
    }
    const { manifest, leaf } = Receipt.parse(valid);
    const job = this.#jobs.get(manifest.job) ?? { total: manifest.shards, shards: new Set() };
    job.shards.add(leaf.shard);
    this.#jobs.set(manifest.job, job);
  }

  lines(): string[] {
    const jobs = [...this.#jobs].map(([job, { total, shards }]) =>
      shards.size === 1 ? `Job ${job}: shard ${[...shards].join()} of ${total}` : `Job ${job}: ${shards.size} of ${total} shards`,
    );
    return [...jobs, ...this.#completions];
  }
}
