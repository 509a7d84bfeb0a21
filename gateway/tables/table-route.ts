import { Readable } from 'node:stream';

import { TABLE_HEADERS } from '#contract/api/result-table.ts';
import { stderrClause } from '#actors/job/advice/empty-outputs.ts';
import { MAX_SHARD_REPORTS, type ShardReport } from '#contract/api/shard-reports.ts';
import { fileNameOf } from '#contract/jobs/results-layout.ts';
import { GridError } from '#runtime/errors.ts';

import type { GatewayArgs } from '../context.ts';
import { whenClosed } from '../http/requests.ts';
import type { Serve } from '../http/router.ts';
import type { OpenStored } from './read-result.ts';

/** Each table takes temporary disk space until it is sent. */
export const MAX_TABLES_PER_TENANT = 8;

/** The parameters, outcomes and results of a job's shards as one table, and the list of their output files. */
export function tableRoute(serve: Serve, { jobs, services }: GatewayArgs): void {
  const open: OpenStored = async ({ sha256 }, range) => (await services.objects.open(sha256, range))?.stream ?? null;
  /** The replies whose tables are being built or sent, each with its job's tenant. */
  const running = new Map<object, string>();

  serve('GET /api/jobs/:id/output-files', async ({ params, query: { from, limit, stdout }, scope }) => {
    const { id, shards } = await jobs.summary(params.id, scope);
    const { outputFilesPage } = await import('./output-files.ts');
    const reports = await jobs.shardReports(id, { from, to: from + limit }, scope, false);
    const listed = reports.map((each) =>
      stdout === 'true' || each.outputPatterns === undefined ? each : { ...each, attachment: undefined },
    );
    return outputFilesPage(listed, shards, open);
  });

  serve('GET /api/jobs/:id/table', async ({ params, query: { format, limit }, scope, reply }) => {
    const { id, name, tenant, shards, finishedAt, session } = await jobs.summary(params.id, scope);
    const job = format === 'json' ? null : await services.store.findJob(id);
    const { TableBuilder } = await import('./table-builder.ts');
    if ([...running.values()].filter((each) => each === tenant).length >= MAX_TABLES_PER_TENANT)
      throw new GridError('BUSY', `a coordinator builds at most ${MAX_TABLES_PER_TENANT} tables per tenant at a time`, {
        fix: 'try again',
      });
    running.set(reply, tenant);
    const closed = new Promise<void>((resolve) => whenClosed(reply.raw, resolve)).then(() => running.delete(reply));
    async function* pages(): AsyncGenerator<readonly ShardReport[]> {
      for (let from = 0; from < shards && running.has(reply); from += MAX_SHARD_REPORTS)
        yield await jobs.shardReports(id, { from, to: from + MAX_SHARD_REPORTS }, scope, false);
    }
    const table = await TableBuilder.of(pages, {
      open,
      hasEnded: finishedAt !== null,
      limit,
      stderrOf: async (shard) => (session?.isPrivate ? '' : stderrClause(services.store, id, shard)),
    });
    void closed.then(() => table.close());
    void reply.header('cache-control', 'no-store');
    if (format === 'json') return reply.type('application/json; charset=utf-8').send(Readable.from(table.json()));
    return reply
      .type('text/csv; charset=utf-8')
      .header('content-disposition', `attachment; filename*=UTF-8''${encodeURIComponent(fileNameOf(name))}.csv`)
      .header(TABLE_HEADERS.rows, table.rows)
      .header(TABLE_HEADERS.unread, table.unread)
      .send(Readable.from(table.csv(job?.spec.shards)));
  });
}
