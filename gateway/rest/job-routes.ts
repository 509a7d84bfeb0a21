import { Readable } from 'node:stream';

import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { z } from 'zod';

import { whyNotReused } from '#actors/job/explain/explain-reuse.ts';
import { pipelineOf } from '#actors/job/sources/pipeline-of.ts';
import { LogStream } from '#contract/agent/attempt-report.ts';
import type { JobDescription } from '#contract/api/job-description.ts';
import { MAX_UPDATE_WAIT_MS } from '#contract/api/job-update.ts';
import { RetryChanges } from '#contract/api/retry.ts';
import type { ReuseReport } from '#contract/api/reuse-report.ts';
import { MAX_SHARD_REPORTS } from '#contract/api/shard-reports.ts';
import { Submission } from '#contract/jobs/job-spec.ts';
import { DeviceId, JobId, MAX_SHARDS, type ObjectRef } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { parseRange } from '#runtime/objects/byte-range.ts';

import type { GatewayArgs } from '../context.ts';
import { jsonArray } from '../http/json-array.ts';
import { authenticate, bearerOf, parse, tenantScope, whenClosed } from '../http/requests.ts';
import type { JobUpdates } from './job-updates.ts';

export const ById = z.object({ id: JobId });
export const ByShard = z.object({ id: JobId, index: z.coerce.number().int().min(0).max(MAX_SHARDS) });
/** A client-chosen id for the new job makes the request idempotent. */
export const Again = z.strictObject({ id: JobId.optional(), failed: z.boolean().optional(), ...RetryChanges.shape });
export const Listing = z.object({ limit: z.coerce.number().int().min(1).max(1_000).default(100), device: DeviceId.optional() });

export const History = z.object({
  shard: z.coerce.number().int().min(0).max(MAX_SHARDS).optional(),
  limit: z.coerce.number().int().min(1).max(10_000).default(100),
  trouble: z.stringbool().default(false),
});

export const ShardPage = z.object({
  from: z.coerce
    .number()
    .int()
    .min(0)
    .max(MAX_SHARDS + 1)
    .default(0),
  limit: z.coerce.number().int().min(1).max(MAX_SHARD_REPORTS).default(MAX_SHARD_REPORTS),
});

export const Updates = z.object({
  seen: z.string().max(100).optional(),
  waitMs: z.coerce.number().int().min(0).max(MAX_UPDATE_WAIT_MS).default(MAX_UPDATE_WAIT_MS),
  from: ShardPage.shape.from.unwrap().optional(),
});

export const Logs = z.object({
  shard: z.coerce.number().int().min(0).max(MAX_SHARDS).optional(),
  stream: LogStream.optional(),
  order: z.enum(['shard', 'arrival']).default('shard'),
  after: z.string().max(100).default(''),
});

/** Jobs, their outputs and receipts. */
export function jobRoutes(app: FastifyInstance, { tenants, jobs, services, host, randomId }: GatewayArgs, updates: JobUpdates): void {
  const { objects } = services;

  app.post('/api/jobs', async (request, reply) => {
    const by = await authenticate(tenants, bearerOf(request));
    const submission = parse(Submission, request.body, 'BAD_SPEC');
    const summary = await jobs.submit(submission, by);
    return reply.code(201).send(summary);
  });

  app.get('/api/jobs', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    const { limit, device } = parse(Listing, request.query);
    return jobs.list(tenantScope(by), limit, { device });
  });

  app.get('/api/jobs/:id', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    return jobs.summary(parse(ById, request.params).id, tenantScope(by));
  });

  app.get('/api/jobs/:id/updates', async (request, reply) => {
    const by = await authenticate(tenants, bearerOf(request));
    const left = new AbortController();
    whenClosed(reply.raw, () => left.abort());
    return updates.next(parse(ById, request.params).id, tenantScope(by), parse(Updates, request.query), left.signal);
  });

  app.delete('/api/jobs/:id', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    const { id } = parse(ById, request.params);
    await jobs.remove(id, tenantScope(by));
    return { id, deleted: true };
  });

  for (const action of ['pause', 'resume', 'cancel'] as const) {
    app.post(`/api/jobs/:id/${action}`, async (request) => {
      const by = await authenticate(tenants, bearerOf(request));
      return jobs.control(parse(ById, request.params).id, action, tenantScope(by));
    });
  }

  app.post('/api/jobs/:id/retry', async (request, reply) => {
    const by = await authenticate(tenants, bearerOf(request));
    const { id = randomId(), failed, ...changes } = parse(Again, request.body ?? {});
    return reply.code(201).send(await jobs.retry(parse(ById, request.params).id, id, by, failed, changes));
  });

  app.get('/api/jobs/:id/description', async (request): Promise<JobDescription> => {
    const by = await authenticate(tenants, bearerOf(request));
    const description = await jobs.describe(parse(ById, request.params).id, tenantScope(by));
    if (by.role === 'admin' || by.role === 'submitter' || description.env === undefined) return description;
    // Users put passwords into variables.
    return { ...description, env: Object.fromEntries(Object.keys(description.env).map((name) => [name, null])) };
  });

  app.get('/api/jobs/:id/spec', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    return jobs.spec(parse(ById, request.params).id, tenantScope(by));
  });

  app.get('/api/jobs/:id/files', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    return jobs.files(parse(ById, request.params).id, tenantScope(by));
  });

  app.get('/api/jobs/:id/outputs', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    return jobs.outputs(parse(ById, request.params).id, tenantScope(by));
  });

  app.get('/api/jobs/:id/receipts', async (request, reply) => {
    const by = await authenticate(tenants, bearerOf(request));
    const portions = await jobs.receipts(parse(ById, request.params).id, null, tenantScope(by));
    return reply.type('application/json; charset=utf-8').send(Readable.from(jsonArray(portions)));
  });

  app.get('/api/jobs/:id/result', async (request, reply) => {
    const by = await authenticate(tenants, bearerOf(request));
    const { id } = parse(ById, request.params);
    const summary = await jobs.summary(id, tenantScope(by));
    if (!summary.hasMerge) {
      throw new GridError('CONFLICT', 'the job has no merge step, so it has one output per shard', {
        fix: 'read /api/jobs/ID/outputs, or use `corpgrid results ID --out DIR`',
      });
    }
    return sendOutput(reply, await jobs.output(id, summary.shards - 1, tenantScope(by)));
  });

  app.get('/api/jobs/:id/shards', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    const { from, limit } = parse(ShardPage, request.query);
    return jobs.shardReports(parse(ById, request.params).id, { from, to: from + limit }, tenantScope(by));
  });

  app.get('/api/jobs/:id/logs', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    const { shard = null, stream, ...page } = parse(Logs, request.query);
    const streams = stream === undefined ? LogStream.options : [stream];
    return jobs.logs(parse(ById, request.params).id, { index: shard, streams, ...page }, tenantScope(by));
  });

  app.get('/api/jobs/:id/shards/:index', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    const { id, index } = parse(ByShard, request.params);
    return jobs.shard(id, index, tenantScope(by));
  });

  app.get('/api/jobs/:id/log', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    const { shard = null, limit, trouble } = parse(History, request.query);
    return jobs.history(parse(ById, request.params).id, { index: shard, limit, trouble }, tenantScope(by));
  });

  app.get('/api/jobs/:id/why', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    return jobs.why(parse(ById, request.params).id, null, tenantScope(by));
  });

  app.get('/api/jobs/:id/pipeline', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    return pipelineOf(jobs, await jobs.summary(parse(ById, request.params).id, tenantScope(by)));
  });

  app.get('/api/jobs/:id/reuse', async (request): Promise<ReuseReport> => {
    const by = await authenticate(tenants, bearerOf(request));
    const { id } = await jobs.summary(parse(ById, request.params).id, tenantScope(by));
    const job = await services.store.findJob(id);
    return { why: job && (await whyNotReused(services, job, host.clock.wall())) };
  });

  app.get('/api/jobs/:id/shards/:index/why', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    const { id, index } = parse(ByShard, request.params);
    return jobs.why(id, index, tenantScope(by));
  });

  app.get('/api/jobs/:id/shards/:index/output', async (request, reply) => {
    const by = await authenticate(tenants, bearerOf(request));
    const { id, index } = parse(ByShard, request.params);
    return sendOutput(reply, await jobs.output(id, index, tenantScope(by)));
  });

  app.get('/api/jobs/:id/shards/:index/failed-files', async (request, reply) => {
    const by = await authenticate(tenants, bearerOf(request));
    const { id, index } = parse(ByShard, request.params);
    const [report] = await jobs.shardReports(id, { from: index, to: index + 1 }, tenantScope(by));
    if (report?.failedOutput === undefined)
      throw new GridError('NOT_FOUND', `shard ${index} of job ${id} has no files of a failed attempt`);
    return sendOutput(reply, { ref: report.failedOutput, bytes: null });
  });

  app.get('/api/jobs/:id/shards/:index/receipt', async (request) => {
    const by = await authenticate(tenants, bearerOf(request));
    const { id, index } = parse(ByShard, request.params);
    for await (const [receipt] of await jobs.receipts(id, index, tenantScope(by))) if (receipt !== undefined) return receipt;
    throw new GridError('NOT_FOUND', `job ${id} has no shard ${index}`);
  });

  async function sendOutput(reply: FastifyReply, { ref, bytes }: { ref: ObjectRef; bytes: Uint8Array | null }): Promise<FastifyReply> {
    // An output is untrusted data from a user's program: a browser must not run it as a page of this origin.
    void reply
      .type('application/octet-stream')
      .header('content-disposition', 'attachment')
      .header('content-security-policy', "sandbox; default-src 'none'")
      .header('etag', `"${ref.sha256}"`);
    if (bytes !== null) return reply.send(Buffer.from(bytes));
    const range = wantedPart(reply.request, ref);
    const opened = await objects.open(ref.sha256, range);
    if (opened === null) throw new GridError('OBJECT_MISSING', `object ${ref.sha256} is missing from the store`);
    if (range !== undefined) void reply.code(206).header('content-range', `bytes ${range.first}-${range.last}/${ref.size}`);
    const length = range === undefined ? opened.size : range.last - range.first + 1;
    return reply.headers({ 'accept-ranges': 'bytes', 'content-length': length }).send(opened.stream satisfies Readable);
  }
}

/** The proper part of an object that a request asks for. Any other `Range` is ignored, as is one for an output that has changed. */
function wantedPart({ headers }: FastifyRequest, { sha256, size }: ObjectRef): { first: number; last: number } | undefined {
  const range = (headers['if-range'] ?? `"${sha256}"`) === `"${sha256}"` ? parseRange(headers.range, size) : null;
  return range === null || range === 'unsatisfiable' || range.last - range.first + 1 === size ? undefined : range;
}
