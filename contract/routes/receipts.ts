import { z } from 'zod';

import { AnswerReceipt } from '../receipts/answer-receipt.ts';
import { SignedKeyList } from '../receipts/former-keys.ts';
import { LogGrowth, SignedHead } from '../receipts/manifest-log.ts';
import { Receipt } from '../receipts/receipt.ts';
import { ByJob, ByShard } from './parameters.ts';
import { MODEL_VIEWERS, type Routes, VIEWERS } from './route.ts';

const From = z.object({ from: z.coerce.number().int().min(1) });
/** An id from `x-corpgrid-receipt`, which lists the first 64 choices of a reply, or the id of a completion. */
const ByCompletion = z.object({ id: z.string().regex(/^[a-z]{0,10}[-_]?[0-9a-f-]{36}$/, 'expected a completion id') });

export const RECEIPT_ROUTES = {
  'GET /api/jobs/:id/receipts': {
    id: 'listReceipts',
    summary: 'Get the receipts of a sealed job',
    roles: VIEWERS,
    params: ByJob,
    response: z.array(Receipt),
  },
  'GET /api/jobs/:id/shards/:index/receipt': {
    id: 'getReceipt',
    summary: 'Get the receipt of a shard',
    roles: VIEWERS,
    params: ByShard,
    response: Receipt,
  },
  'GET /api/receipts/:id': {
    id: 'getCompletionReceipt',
    summary: 'Get the receipt of a completion',
    roles: MODEL_VIEWERS,
    params: ByCompletion,
    response: AnswerReceipt,
  },
  'GET /api/log': { id: 'getLogHead', summary: 'Get the signed head of the manifest log', roles: VIEWERS, response: SignedHead },
  'GET /api/log/growth': {
    id: 'getLogGrowth',
    summary: 'Get a proof that the manifest log has only grown',
    roles: VIEWERS,
    query: From,
    response: LogGrowth,
  },
  'GET /api/log/keys': {
    id: 'listFormerKeys',
    summary: 'Get the signed list of former device keys',
    roles: VIEWERS,
    response: SignedKeyList,
  },
} satisfies Routes;
