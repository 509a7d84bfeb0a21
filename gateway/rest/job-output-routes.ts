import { Readable } from 'node:stream';

import type { FastifyReply, FastifyRequest } from 'fastify';

import { admittedObjectsOf } from '#actors/job/job-objects.ts';
import { attachmentsOfJob } from '#actors/job/evidence/attachments.ts';
import { publicJobId } from '#actors/job/hide-private-jobs.ts';
import { requireJob } from '#actors/job/require-job.ts';
import { sessionChangesOf } from '#actors/job/sessions/saved-workspace.ts';
import { listsOf } from '#actors/services/chunks/chunk-lists.ts';
import { deleteDamaged } from '#actors/job/damaged-object.ts';
import { MAX_SHARD_REPORTS } from '#contract/api/shard-reports.ts';
import type { SessionChanges } from '#contract/exec/workspace.ts';
import { INLINE_LIMIT, type ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import { mapBounded } from '#runtime/map-bounded.ts';
import { acceptsBlocks, BLOCK_BYTES, IS_IN_BLOCKS, toBlocks } from '#runtime/net/deflate-blocks.ts';
import { fixedParts } from '#runtime/chunks/fixed-parts.ts';
import { batchHead, cutIntoBatches, MAX_BATCH_BYTES } from '#runtime/chunks/object-batch.ts';
import { DamagedObject, MAX_BUFFERED_BYTES } from '#runtime/objects/verified-reads.ts';
import { jsonArray } from '#runtime/json-array.ts';
import { parseRange } from '#runtime/objects/byte-range.ts';
import type { Store } from '#store/store.ts';

import type { GatewayArgs } from '../context.ts';
import { untilClosed, whenClosed } from '../http/requests.ts';
import type { Serve } from '../http/router.ts';
import { stepsOf } from './schedule-routes.ts';

const MAX_PARALLEL_READS = 16;
const MAX_CACHED_SESSIONS = 64;
/** An output is untrusted data from a user's program: a browser must not run it as a page of this origin. */
const OUTPUT_HEADERS = {
  'content-type': 'application/octet-stream',
  'content-disposition': 'attachment',
  'content-security-policy': "sandbox; default-src 'none'",
};

type Sent = Awaited<ReturnType<GatewayArgs['jobs']['output']>>;
type Scope = Parameters<GatewayArgs['jobs']['output']>[2];

const blockStream = (source: Readable | Uint8Array[]): Readable => Readable.from(toBlocks(source), { objectMode: false });

/** The uploads of a job or a schedule, from which a client packs it again. */
function inputRoutes(serve: Serve, store: Store, send: (reply: FastifyReply, sent: Sent) => Promise<FastifyReply>): void {
  function sendInput(
    reply: FastifyReply,
    owner: string,
    admitted: ReturnType<typeof admittedObjectsOf>,
    sha256: string,
  ): Promise<FastifyReply> {
    const input = admitted.find(({ path, ref }) => ref.sha256 === sha256 && /^(bundles|shards\.table|fileTimes)/.test(path));
    if (input === undefined) throw new GridError('NOT_FOUND', `${owner} has no uploaded input ${sha256}`);
    return send(reply, { ref: input.ref, bytes: null });
  }

  serve('GET /api/jobs/:id/input', async ({ params: { id }, query: { sha256 }, scope, reply }) =>
    sendInput(reply, `job ${id}`, admittedObjectsOf(await requireJob(store, publicJobId(id), scope)), sha256),
  );

  serve('GET /api/schedules/:name/input', async (checked) =>
    sendInput(
      checked.reply,
      'the schedule',
      (await stepsOf(store, checked)).flatMap((step) => admittedObjectsOf(step)),
      checked.query.sha256,
    ),
  );
}

/** The stored inputs, outputs and receipts of jobs. */
export function jobOutputRoutes(serve: Serve, { jobs, services, host }: GatewayArgs): void {
  const { objects } = services;
  /** A client asks for the parts of a session's changes one after the other, and their list may be long. */
  const sessionParts = new Map<string, ObjectRef[]>();

  serve('GET /api/jobs/:id/outputs', ({ params: { id }, scope }) => jobs.outputs(id, scope));

  serve('GET /api/jobs/:id/lost-outputs', async ({ params: { id }, query: { verify }, scope, reply }) => {
    const closed = untilClosed(reply);
    const attachments = Array.from(await attachmentsOfJob(services, await jobs.summary(id, scope)), ([index, ref]) => ({ index, ref }));
    const stored = [...(await jobs.outputs(id, scope)), ...attachments].filter(({ ref }) => ref.size > INLINE_LIMIT);
    const found = await mapBounded(stored, MAX_PARALLEL_READS, async ({ ref }) => {
      closed.throwIfAborted();
      if (verify === 'all' || ref.size <= MAX_BUFFERED_BYTES) return objects.verify(ref.sha256);
      return (await objects.head(ref.sha256))?.size === ref.size;
    });
    return { shards: [...new Set(stored.flatMap(({ index }, n) => (found[n] ? [] : index)))].sort((a, b) => a - b) };
  });

  serve('GET /api/jobs/:id/receipts', async ({ params: { id }, scope, reply }) => {
    const portions = await jobs.receipts(id, null, scope);
    return reply.type('application/json; charset=utf-8').send(Readable.from(jsonArray(portions)));
  });

  serve('GET /api/jobs/:id/result', async ({ params: { id }, scope, reply }) => {
    const summary = await jobs.summary(id, scope);
    if (!summary.hasMerge) {
      throw new GridError('CONFLICT', 'the job has no merge step, so it has one output per shard', {
        fix: 'read /api/jobs/ID/outputs, or use `corpgrid results ID --out DIR`',
      });
    }
    return sendOutput(reply, await jobs.output(id, summary.shards - 1, scope));
  });

  serve('GET /api/jobs/:id/shards/:index/output', async ({ params: { id, index }, query, scope, reply }) => {
    return sendOutput(reply, await jobs.output(id, index, scope), query.checked !== 'false');
  });

  /** Like `jobs.outputs`, with the bytes of the small ones. */
  async function attachmentsOf(id: string, scope: Scope, range: { from: number; to: number }): Promise<(Sent & { index: number })[]> {
    return (await jobs.shardReports(id, range, scope)).flatMap(({ shard: index, attachment }) => {
      if (attachment === undefined) return [];
      const { sha256, size, base64 } = attachment;
      return { index, ref: { sha256, size }, bytes: base64 === undefined ? null : Buffer.from(base64, 'base64') };
    });
  }

  async function attachmentOf(id: string, index: number, scope: Scope): Promise<Sent> {
    const [attachment] = await attachmentsOf(id, scope, { from: index, to: index + 1 });
    if (attachment === undefined) throw new GridError('NOT_FOUND', `shard ${index} of job ${id} has no attachment`);
    return attachment;
  }

  serve('GET /api/jobs/:id/shards/:index/attachment', async ({ params: { id, index }, query, scope, reply }) => {
    return sendOutput(reply, await attachmentOf(id, index, scope), query.checked !== 'false');
  });

  serve('GET /api/jobs/:id/output-batch', async ({ params: { id }, query, scope, reply }) => {
    const shards = query.shards.split(',').map(Number);
    const from = Math.min(...shards);
    const range = { from, to: Math.min(Math.max(...shards) + 1, from + MAX_SHARD_REPORTS) };
    const accepted = await (query.part === 'attachment' ? attachmentsOf(id, scope, range) : jobs.outputs(id, scope, range));
    const wanted = accepted.filter(({ index, ref }) => shards.includes(index) && ref.size <= MAX_BATCH_BYTES);
    const [refs = []] = cutIntoBatches([...new Map(wanted.map(({ ref }) => [ref.sha256, ref])).values()], ({ size }) => size);
    const parts = await mapBounded(refs, MAX_PARALLEL_READS, async (ref) => {
      const bytes = await objects.read(ref);
      return bytes === null ? [] : [batchHead(ref), bytes];
    });
    void reply.headers(OUTPUT_HEADERS);
    if (acceptsBlocks(reply.request.headers)) return reply.headers(IS_IN_BLOCKS).send(blockStream(parts.flat()));
    return reply.send(Readable.from(fixedParts(parts.flat(), BLOCK_BYTES)));
  });

  serve('GET /api/jobs/:id/shards/:index/chunks', async ({ params: { id, index }, query: { part = 'output' }, scope, reply }) => {
    const { sha256 } = (await (part === 'output' ? jobs.output(id, index, scope) : attachmentOf(id, index, scope))).ref;
    const owner = (await jobs.summary(id, scope)).tenant;
    const list = (await listsOf(services, owner, [sha256])).get(sha256);
    if (list === undefined) throw new GridError('NOT_FOUND', `the ${part} of shard ${index} of job ${id} has no chunk list`);
    return sendOutput(reply, { ref: list, bytes: null });
  });

  serve('GET /api/jobs/:id/shards/:index/failed-files', async ({ params: { id, index }, scope, reply }) => {
    const [report] = await jobs.shardReports(id, { from: index, to: index + 1 }, scope);
    if (report?.failedOutput === undefined)
      throw new GridError('NOT_FOUND', `shard ${index} of job ${id} has no files of a failed attempt`);
    return sendOutput(reply, { ref: report.failedOutput, bytes: null });
  });

  async function changesOf(id: string): Promise<SessionChanges> {
    const job = await requireJob(services.store, id, null);
    const changes = await sessionChangesOf(services, job, host.clock.wall());
    // The id of a deleted job can be used again.
    evictOldest(sessionParts.set(`${id} ${job.submittedAt}`, changes.parts), MAX_CACHED_SESSIONS);
    return changes;
  }

  serve('GET /api/jobs/:id/changes', async ({ params, scope }) => changesOf((await jobs.summary(params.id, scope)).id));

  serve('GET /api/jobs/:id/changes/:index', async ({ params: { id, index }, scope, reply }) => {
    const { submittedAt } = await jobs.summary(id, scope);
    const ref = (sessionParts.get(`${id} ${submittedAt}`) ?? (await changesOf(id)).parts)[index];
    if (ref === undefined) throw new GridError('NOT_FOUND', `the changes of job ${id} have no part ${index}`);
    return sendOutput(reply, { ref, bytes: null });
  });

  serve('GET /api/jobs/:id/shards/:index/receipt', async ({ params: { id, index }, scope }) => {
    for await (const [receipt] of await jobs.receipts(id, index, scope)) if (receipt !== undefined) return receipt;
    throw new GridError('NOT_FOUND', `job ${id} has no shard ${index}`);
  });

  inputRoutes(serve, services.store, sendOutput);

  serve('GET /api/jobs/:id/imported', async ({ params: { id }, scope, reply }) => {
    const { imported } = await jobs.summary(id, scope);
    return imported === undefined ? [] : sendOutput(reply, { ref: imported, bytes: null });
  });

  serve('POST /api/jobs/:id/export', ({ params, body, by, scope, reply }) => {
    const left = new AbortController();
    whenClosed(reply.raw, () => left.abort(new GridError('UNREACHABLE', 'the client closed the connection')));
    return jobs.exportResults(params.id, { ...body, person: by.name }, scope, left.signal);
  });

  async function sendOutput(reply: FastifyReply, { ref, bytes }: Sent, isChecked = true): Promise<FastifyReply> {
    void reply.headers({ ...OUTPUT_HEADERS, etag: `"${ref.sha256}"` });
    if (bytes !== null) return reply.send(Buffer.from(bytes));
    const range = wantedPart(reply.request, ref);
    const opened = await (isChecked || !objects.openUnchecked ? objects.open(ref.sha256, range) : objects.openUnchecked(ref.sha256, range));
    if (opened === null) throw new GridError('OBJECT_MISSING', `object ${ref.sha256} is missing from the store`);
    if (opened.size !== ref.size) {
      opened.stream.destroy();
      await deleteDamaged(objects, ref.sha256);
      throw new DamagedObject(ref.sha256);
    }
    if (range !== undefined) void reply.code(206).header('content-range', `bytes ${range.first}-${range.last}/${ref.size}`);
    if (acceptsBlocks(reply.request.headers)) {
      // A generator that was never started does not close its source, or listen for its errors.
      const blocks = blockStream(opened.stream).once('close', () => opened.stream.destroy());
      opened.stream.once('error', (error) => blocks.destroy(error));
      return reply.headers(IS_IN_BLOCKS).send(blocks);
    }
    const length = range === undefined ? opened.size : range.last - range.first + 1;
    return reply.headers({ 'accept-ranges': 'bytes', 'content-length': length }).send(opened.stream satisfies Readable);
  }
}

/** The proper part of an object that a request asks for. Any other `Range` is ignored, as is one for an output that has changed. */
function wantedPart({ headers }: FastifyRequest, { sha256, size }: ObjectRef): { first: number; last: number } | undefined {
  const range = (headers['if-range'] ?? `"${sha256}"`) === `"${sha256}"` ? parseRange(headers.range, size) : null;
  return range === null || range === 'unsatisfiable' || range.last - range.first + 1 === size ? undefined : range;
}
