import { toHex } from '../hex.ts';
import { layersText } from '../inference/split-plan.ts';
import { AnswerReceipt, answerBytes, answerManifestBytes, textDigestOf } from './answer-receipt.ts';
import type { ReceiptChecks, ReceiptVerdict } from './verify-receipt.ts';

/** What the verifier has besides the receipt. */
export interface AnswerInHand {
  /** The whole text, as the client got it. */
  readonly text?: string;
  /** All image files of the request, in order. */
  readonly images?: readonly Uint8Array[];
}

type Check = ReceiptVerdict['checks'][number];

/** Whether a document claims to be the receipt of a completion. */
export function isAnswerReceipt(document: unknown): boolean {
  return typeof document === 'object' && document !== null && 'kind' in document && document.kind === 'answer';
}

/**
 * Verifies the receipt of a completion offline, against its text and the pinned grid key if they are given. Never throws on hostile input.
 */
export function verifyAnswerReceipt(receipt: unknown, tools: ReceiptChecks, inHand: AnswerInHand = {}): ReceiptVerdict {
  const { text, images } = inHand;
  const parsed = AnswerReceipt.safeParse(receipt);
  if (!parsed.success) {
    const issue = parsed.error.issues[0];
    const detail = `${issue?.path.join('.') || 'receipt'}: ${issue?.message ?? 'wrong form'}`;
    return { ok: false, checks: [{ name: 'schema', ok: false, detail }], warnings: [] };
  }
  const { data } = parsed;
  const { manifest, statement } = data;
  const stages = statement.stages?.map((stage) => `${stage.device} (${layersText(stage)})`);
  const checks: Check[] = [{ name: 'schema', ok: true, detail: 'completion receipt of version 1' }];
  const check = (name: Check['name'], ok: boolean, yes: string, no: string): number => checks.push({ name, ok, detail: ok ? yes : no });

  check(
    'manifest-signature',
    tools.verify(data.manifestSignature, answerManifestBytes(manifest, data), manifest.gridKey),
    `signed by grid key ${manifest.gridKey}`,
    `not signed by grid key ${manifest.gridKey}`,
  );
  if (tools.gridKey !== undefined) {
    check(
      'grid-key',
      manifest.gridKey === tools.gridKey,
      'it is the pinned grid key',
      `signed with ${manifest.gridKey}, but the pinned grid key is ${tools.gridKey}`,
    );
  }
  check(
    'answer-signature',
    tools.verify(data.signature, answerBytes(statement), manifest.publicKey),
    `device ${statement.device} signed this completion${stages === undefined ? '' : `, computed by ${stages.join(', ')}`}`,
    `wrong signature of ${statement.device}`,
  );
  if (text !== undefined) {
    check(
      'answer-text',
      textDigestOf(text.slice(statement.textFrom), tools.sha256) === statement.text,
      'the text is the one that was signed',
      'the text is not the one that was signed',
    );
  }
  if (images !== undefined) {
    const signed = statement.images ?? [];
    check(
      'answer-images',
      images.map((image) => toHex(tools.sha256(image))).join() === signed.join(),
      'the images are the ones that were signed',
      `the images are not the ones that were signed: the request had ${signed.length}, and their order counts. ` +
        'An agent of version 0.1.0 signed the converted copy of a rotated, transparent, GIF or WebP image',
    );
  }
  const { audit } = manifest;
  if (audit !== null && (audit.verdict === 'right' || audit.verdict === 'wrong'))
    check('audit', audit.verdict === 'right', audit.why, audit.why);
  return { ok: checks.every(({ ok }) => ok), checks, warnings: warningsFor(data, tools, inHand) };
}

function warningsFor({ manifest, statement }: AnswerReceipt, { gridKey }: ReceiptChecks, { text, images }: AnswerInHand): string[] {
  const warnings: string[] = [];
  const { audit } = manifest;
  if (audit === null)
    warnings.push(
      `unaudited: ${statement.stages === undefined ? 'one device' : 'one split replica'} computed this and no other device recomputed it`,
    );
  else if (audit.verdict === 'disputed' || audit.verdict === 'impossible') warnings.push(audit.why);
  if (text === undefined) warnings.push('the completion text was not given: only the signature was verified');
  if (statement.images !== undefined && images === undefined)
    warnings.push('the images of the request were not given, and were not compared');
  if (statement.textFrom > 0)
    warnings.push(`the completion began on another device: the first ${statement.textFrom} characters of its text are not covered`);
  if (gridKey === undefined) warnings.push(`the grid's key was not pinned: compare ${manifest.gridKey} with the public key of your grid`);
  return warnings;
}
