import { MAX_SIGNING_MS } from '#actors/audit/answers.protocol.ts';
import { toHex } from '#contract/hex.ts';
import { answerManifestBytes, AnswerStatement, AuditFinding, type AnswerReceipt } from '#contract/receipts/answer-receipt.ts';
import { type KeyList, keyListBytes } from '#contract/receipts/former-keys.ts';
import { GridError } from '#runtime/errors.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import type { AnswerRow } from '#store/answers.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';

const ASK = { timeoutMs: MAX_SIGNING_MS + 10_000 };
const UUID_LENGTH = 36;

/** The signed receipts of completions, and the log against which receipts are checked. */
export function receiptRoutes(serve: Serve, { services, answers, jobs, host }: GatewayArgs): void {
  serve('GET /api/receipts/:id', async ({ params, scope }) => {
    const id = params.id.slice(-UUID_LENGTH);
    await answers.flush(id, ASK);
    const row = await services.store.findAnswer(id);
    // Another tenant's receipt is reported as missing, so that its existence is not revealed.
    if (row === null || (scope !== null && row.tenant !== scope)) {
      throw new GridError('NOT_FOUND', `there is no receipt for completion ${id}`, {
        fix: 'a completion is signed only if it finished normally and its engine reports tokens; if it has just ended, try again',
      });
    }
    return receiptOf(row, services.key);
  });

  /** The log of manifests: its signed head, and consistency proofs. Neither names a tenant or a job. */
  serve('GET /api/log', () => jobs.logHead());
  serve('GET /api/log/growth', ({ query }) => jobs.logGrowth(query.from));

  serve('GET /api/log/keys', async () => {
    const keys = [...(await services.store.formerKeys())];
    const list: KeyList = { version: 1, gridKey: services.key.publicKey, at: host.clock.wall(), keys };
    return { list, signature: toHex(services.key.sign(keyListBytes(list))) };
  });
}

function receiptOf(row: AnswerRow, key: KeyPair): AnswerReceipt {
  const signed = { statement: AnswerStatement.parse(JSON.parse(row.statement)), signature: row.signature };
  const manifest = {
    version: 1,
    answer: row.id,
    modelName: row.modelName,
    tenant: row.tenant,
    publicKey: row.publicKey,
    at: row.at,
    audit: row.finding === null ? null : AuditFinding.parse(JSON.parse(row.finding)),
    gridKey: key.publicKey,
  } as const;
  const manifestSignature = Buffer.from(key.sign(answerManifestBytes(manifest, signed))).toString('hex');
  return { kind: 'answer', ...signed, manifest, manifestSignature };
}
