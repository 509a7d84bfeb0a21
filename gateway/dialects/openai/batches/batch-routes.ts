import { admitBytes } from '#actors/services/storage/admit-bytes.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { personName } from '#contract/api/person.ts';
import { mayUse } from '#gateway/access/permissions.ts';
import type { Serve } from '#gateway/http/router.ts';
import { ignoredHeader } from '#gateway/inference/ignored-header.ts';
import { nowInSeconds, type InferenceContext } from '#gateway/inference/intake.ts';
import { GridError } from '#runtime/errors.ts';
import type { BatchRow } from '#store/rows.ts';

import { BatchBody } from '../../declarations.ts';
import { BadChatRequest } from '../errors.ts';
import { findFile } from '../files.ts';
import { bodyParser } from '../request-body.ts';
import { type BatchObject, batchText, parseBatch, WINDOW_SECONDS } from './batch-object.ts';
import type { Batches } from './batches.ts';

const parseBody = bodyParser(BatchBody);
const NOT_STARTED = {
  in_progress_at: null,
  finalizing_at: null,
  completed_at: null,
  failed_at: null,
  expired_at: null,
  cancelling_at: null,
  cancelled_at: null,
};

/** `/v1/batches`. */
export function batchRoutes(serve: Serve, context: InferenceContext, batches: Batches): void {
  const { services, randomId, host } = context.args;
  const { store } = services;

  async function find(id: string, by: Principal): Promise<BatchRow> {
    const row = await store.findBatch(id);
    if (row === null || !mayUse(by, row)) throw new GridError('NOT_FOUND', `No batch found with id '${id}'.`, { path: 'id' });
    return row;
  }
  const shown = (row: BatchRow): BatchObject => batches.current(row.id) ?? parseBatch(row);

  serve('POST /v1/batches', async ({ body, by, reply }) => {
    const { data, ignored } = parseBody(body);
    void reply.headers(ignoredHeader(ignored));
    const { input_file_id: input, endpoint, completion_window: window, metadata } = data;
    if (!batches.serves(endpoint))
      throw new BadChatRequest('invalid_value', 'endpoint', `Invalid value for 'endpoint': '${endpoint}' is not supported in batches.`);
    await findFile(context, input, by);
    await admitBytes(context.args.services, by.tenant, 0, context.args.host.clock.wall());
    const now = nowInSeconds(context);
    const batch: BatchObject = {
      id: `batch_${randomId()}`,
      object: 'batch',
      endpoint,
      model: null,
      errors: null,
      input_file_id: input,
      completion_window: window,
      status: 'validating',
      output_file_id: null,
      error_file_id: null,
      created_at: now,
      expires_at: now + WINDOW_SECONDS,
      ...NOT_STARTED,
      request_counts: { total: 0, completed: 0, failed: 0 },
      metadata: metadata ?? null,
    };
    const row = {
      id: batch.id,
      tenant: by.tenant,
      apiKey: by.keyId,
      owner: personName(by.name),
      open: true,
      body: batchText(batch),
      createdAt: host.clock.wall(),
    };
    await store.saveBatch(row);
    void batches.hold();
    return batch;
  });

  serve('GET /v1/batches', async ({ query: { limit, after }, by }) => {
    const all = (await store.listBatches(by.tenant, 10_000)).filter((row) => mayUse(by, row));
    const begin = after === undefined ? 0 : all.findIndex(({ id }) => id === after) + 1;
    const rows = (await Promise.all(all.slice(begin, begin + limit).map(({ id }) => store.findBatch(id)))).filter((row) => row !== null);
    const first = rows[0]?.id ?? null;
    const last = rows.at(-1)?.id ?? null;
    return { object: 'list', data: rows.map(shown), first_id: first, last_id: last, has_more: begin + limit < all.length };
  });

  serve('GET /v1/batches/:id', async ({ params, by }) => shown(await find(params.id, by)));

  serve('POST /v1/batches/revisions', async ({ body, by }) => ({ revisions: await store.requestRevisions(by.tenant, body.requests) }));

  serve('POST /v1/batches/discard', async ({ body: { requests }, by }) => {
    await admitBytes(services, by.tenant, 0, host.clock.wall());
    const revision = randomId();
    await store.reviseRequests(by.tenant, requests, revision);
    return { revisions: Object.fromEntries(requests.map((request) => [request, revision])) };
  });

  serve('POST /v1/batches/:id/cancel', async ({ params, by }) => {
    const row = await find(params.id, by);
    return batches.cancel(row);
  });
}
