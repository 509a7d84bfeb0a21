import { checkPriority } from '#actors/job/check-limits.ts';
import { whyNotReused } from '#actors/job/advice/explain-reuse.ts';
import { pipelineOf } from '#actors/job/sources/pipeline-of.ts';
import { lastSessionOf } from '#actors/job/sessions/continue-session.ts';
import { requireOwner } from '#actors/services/ownership/require-owner.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { LogStream } from '#contract/agent/attempt-report.ts';
import type { JobSummary } from '#contract/api/live.ts';
import { isOwnerOrAdmin } from '#contract/api/owner-check.ts';
import type { OldJobsOrder } from '#contract/api/upkeep/old-jobs.ts';
import { GridError } from '#runtime/errors.ts';
import type { OldJobs } from '#store/retention.ts';

import { summaryFor } from '../access/job-owners.ts';
import type { GatewayArgs } from '../context.ts';
import { untilClosed } from '../http/requests.ts';
import type { Serve } from '../http/router.ts';
import type { JobUpdates } from './job-updates.ts';
import { existingTenantOf } from './secret-routes.ts';

/** The home folder of a session with `continue` holds its owner's tokens, which its logs may show. */
function checkSessionLogs(by: Principal, { session, submittedBy }: JobSummary): void {
  if (session?.isPrivate) requireOwner(by, submittedBy, 'the log of a session that keeps its home folder', isOwnerOrAdmin);
}

/** The submission, control and state of jobs. */
export function jobRoutes(serve: Serve, args: GatewayArgs, updates: JobUpdates): void {
  const { jobs, deviceService, services, host, randomId, jobOwners } = args;

  serve('GET /api/jobs/:id', async ({ params: { id }, scope, by }) => summaryFor(by, await jobs.summary(id, scope)));
  serve('GET /api/jobs/:id/spec', ({ params: { id }, by }) => jobs.spec(id, by));
  serve('GET /api/jobs/:id/files', ({ params: { id }, scope }) => jobs.files(id, scope));
  serve('GET /api/jobs/:id/why', ({ params: { id }, scope }) => jobs.why(id, null, scope));
  serve('GET /api/jobs/:id/pipeline', async ({ params: { id }, scope, by }) => {
    return (await pipelineOf(jobs, await jobs.summary(id, scope))).map((step) => summaryFor(by, step));
  });
  serve('GET /api/jobs/:id/shards/:index', ({ params: { id, index }, scope }) => jobs.shard(id, index, scope));
  serve('GET /api/jobs/:id/shards/:index/why', ({ params: { id, index }, scope }) => jobs.why(id, index, scope));

  serve('GET /api/jobs/:id/shards/:index/resources', async ({ params: { id, index }, scope }) => {
    const running = (await jobs.shard(id, index, scope)).attempts.filter(({ state }) => state === 'leased');
    return Promise.all(
      running.map(async ({ device, deviceName, fence }) => ({ device, deviceName, ...(await deviceService.resources(device, fence)) })),
    );
  });

  serve('GET /api/jobs/:id/reuse', async ({ params, scope }) => {
    const { id } = await jobs.summary(params.id, scope);
    const job = await services.store.findJob(id);
    return { why: job && (await whyNotReused(services, job, host.clock.wall())) };
  });

  serve('GET /api/last-session', async ({ query: { project }, by }) => {
    const last = await lastSessionOf(services, by, project, host.clock.wall());
    return { job: last && (await jobs.summary(last.id, by.tenant)) };
  });

  serve('POST /api/jobs', ({ body: submission, by }) => jobs.submit(submission, by));
  serve('POST /api/jobs/:id/upload', ({ params, body, by }) => jobs.reportUpload(params.id, body, by));
  serve('GET /api/jobs', async ({ query: { limit, mine, ...only }, by, scope }) => {
    return (await jobs.list(scope, limit, { ...only, ...(mine && { by: by.name }) })).map((job) => summaryFor(by, job));
  });

  serve('GET /api/jobs/:id/updates', async ({ params, query, scope, reply, by }) => {
    if ((query.from ?? query.logs) !== undefined) await jobOwners.require(by, params.id, 'read');
    if (query.logs !== undefined) await jobOwners.requireLogs(by, params.id);
    const update = await updates.next(params.id, scope, query, untilClosed(reply));
    if (update.logs !== undefined) checkSessionLogs(by, update.job);
    return { ...update, job: summaryFor(by, update.job), reports: await jobOwners.reportsFor(by, params.id, update.reports) };
  });

  serve('DELETE /api/jobs/:id', async ({ params: { id }, scope }) => {
    await jobs.remove(id, scope);
    jobOwners.forgetAll();
    return { id, deleted: true };
  });

  async function oldJobs({ tenant, allTenants, finishedBefore }: OldJobsOrder, by: Principal): Promise<OldJobs> {
    if (tenant === undefined && !allTenants) return { finishedBefore, tenant: by.tenant, request: { by: by.name } };
    if (by.role !== 'admin')
      throw new GridError('FORBIDDEN', 'only an admin may delete the old jobs of whole tenants', {
        fix: 'name no tenant, to delete your own',
      });
    if (tenant !== undefined && allTenants) throw new GridError('BAD_REQUEST', 'give either tenant or allTenants', { path: 'allTenants' });
    return { finishedBefore, tenant: tenant && (await existingTenantOf(services.store, by, tenant)), request: {} };
  }

  serve('GET /api/old-jobs', async ({ query, by, reply }) => {
    const finishedBefore = Math.max(0, host.clock.wall() - query.olderThanSeconds * 1000);
    const which = await oldJobs({ ...query, finishedBefore }, by);
    return { finishedBefore, ...(await services.store.previewDeletion(which, untilClosed(reply))) };
  });

  serve('POST /api/old-jobs/delete', async ({ body, by }) => {
    const which = await oldJobs(body, by);
    const deleted = await jobs.removeOld(which);
    if (deleted.hasMore && deleted.jobs === 0)
      throw new GridError('CONFLICT', 'another operation on the remaining old jobs is in progress', { fix: 'try again' });
    return { ...deleted, tenant: which.tenant };
  });

  for (const action of ['pause', 'resume', 'cancel'] as const) {
    serve(`POST /api/jobs/:id/${action}`, ({ params, scope }) => jobs.control(params.id, action, scope));
  }

  serve('POST /api/jobs/:id/suspend', ({ params, scope }) => jobs.suspend(params.id, scope));

  serve('PUT /api/jobs/:id/priority', async ({ params: { id }, body: { priority }, scope, by }) => {
    const { tenant, submittedBy: name } = await jobs.summary(id, scope);
    await checkPriority(services.store, priority, [{ tenant, name }, by]);
    return jobs.setPriority(id, priority, scope);
  });

  serve('PUT /api/jobs/:id/time-limit', ({ params, body, scope }) => jobs.setTimeLimit(params.id, body.seconds, scope));

  serve('POST /api/jobs/:id/shards/:index/restart', async ({ params: { id, index }, scope }) => {
    await jobs.restartShard(id, index, scope);
    return { id, index };
  });

  serve('POST /api/jobs/:id/retry', ({ params, body: { id = randomId(), failed, ...changes }, by }) => {
    return jobs.retry(params.id, id, by, failed, changes);
  });

  serve('POST /api/jobs/:id/repair', ({ params, body, by }) => jobs.repair(params.id, by, body));

  serve('GET /api/jobs/:id/description', async ({ params, by, scope }) => {
    const description = await jobs.describe(params.id, scope);
    if (by.role !== 'viewer' || description.env === undefined) return description;
    // Users put passwords into variables.
    return { ...description, env: Object.fromEntries(Object.keys(description.env).map((name) => [name, null])) };
  });

  serve('GET /api/jobs/:id/shards', async ({ params: { id }, query: { from, limit, saved }, scope, by }) => {
    return jobOwners.reportsFor(by, id, await jobs.shardReports(id, { from, to: from + limit }, scope, saved !== 'false'));
  });

  serve('GET /api/jobs/:id/logs', async ({ params, query: { shard = null, stream, ...page }, scope, by }) => {
    checkSessionLogs(by, await jobs.summary(params.id, scope));
    await jobOwners.requireLogs(by, params.id);
    const streams = stream === undefined ? LogStream.options : [stream];
    return jobs.logs(params.id, { index: shard, streams, ...page }, scope);
  });

  serve('GET /api/jobs/:id/records', ({ params, query, scope }) => jobs.shardRecords(params.id, query.from, scope));
  serve('GET /api/jobs/:id/record', ({ params, scope }) => jobs.watchRecord(params.id, scope));

  serve('GET /api/jobs/:id/log', ({ params, query: { shard = null, limit, trouble }, scope }) => {
    return jobs.history(params.id, { index: shard, limit, trouble }, scope);
  });
}
