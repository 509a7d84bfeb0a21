import { SKIPPED } from '#contract/jobs/needs.ts';
import { isPrivateJob } from '#contract/jobs/private-job.ts';
import { interruptionsField } from '#store/job-tally.ts';
import type { NoticeMethods, NoticeRow, StoredTarget } from '#store/notices.ts';
import type { JobRow } from '#store/rows.ts';
import { storableText } from '#store/rules/storable-text.ts';
import { countInterruptions } from './history.ts';
import type { Tables } from './tables.ts';
import type { Connection, Transaction } from './transaction.ts';

type Event = Pick<NoticeRow, 'tenant' | 'type' | 'name' | 'reason' | 'at'> & Partial<Pick<NoticeRow, 'job' | 'warning' | 'schedule'>>;

export function insertNotices(tx: Transaction, tables: Tables, event: Event, own: readonly StoredTarget[]): void {
  const isFailure = event.type !== 'job.done' && event.type !== 'job.cancelled';
  const targets = [...own, ...(tables.tenantPolicies.get(event.tenant)?.notify ?? [])].filter(({ on }) => on === 'end' || isFailure);
  for (const target of new Map(targets.map((each) => [each.digest, each])).values()) {
    const id = `00000000-0000-4000-8000-${String((tables.noticeIds += 1)).padStart(12, '0')}`;
    const reason = event.reason && storableText(event.reason);
    tx.put(tables.notices, id, {
      job: null,
      warning: null,
      schedule: null,
      ...event,
      reason,
      id,
      target,
      attempts: 0,
      nextAt: event.at,
      error: null,
    });
  }
}

/** `row` is the job as it has ended. */
export function notifyOfJob(tx: Transaction, tables: Tables, row: JobRow): void {
  const { id, tenant, spec, state, reason, finishedAt, notify = [] } = row;
  if (isPrivateJob(id) || spec.deployment !== undefined || spec.build !== undefined || reason === SKIPPED) return;
  const type = `job.${state}` as NoticeRow['type'];
  insertNotices(
    tx,
    tables,
    {
      tenant,
      type,
      job: id,
      name: spec.name,
      reason,
      at: finishedAt ?? 0,
      warning: row.warnings?.flatMap(({ text, isNote }) => (isNote ? [] : text)).join('\n') || null,
      schedule: spec.schedule?.name ?? null,
    },
    notify,
  );
}

export function noticeMethods(connection: Connection, tables: Tables): NoticeMethods {
  const { notices, jobs } = tables;
  return {
    claimNotice: (at, until, skipped) =>
      connection.transaction('claimNotice', async (tx) => {
        await tx.statement();
        const found = [...notices.values()]
          .filter(({ nextAt, tenant, target }) => nextAt !== null && nextAt <= at && !skipped.includes(`${tenant} ${target.to}`))
          .sort((a, b) => (a.nextAt ?? 0) - (b.nextAt ?? 0))
          .find(({ id }) => tx.tryLock('notice', id, 'update'));
        if (found === undefined) return null;
        const claimed = { ...found, attempts: found.attempts + 1, nextAt: until };
        tx.put(notices, found.id, claimed);
        return { ...claimed, ...interruptionsField(countInterruptions(tables, found.job ?? '')) };
      }),
    settleNotice: ({ id, attempts, nextAt, error }) =>
      connection.transaction('settleNotice', async (tx) => {
        await tx.statement();
        await tx.lock('notice', [id], 'update');
        const row = notices.get(id);
        if (row === undefined || (error !== null && (row.attempts !== attempts || row.nextAt === null))) return;
        tx.put(notices, id, { ...row, nextAt, error: error && storableText(error) });
      }),
    listNotices: ({ tenant, job, limit }) =>
      connection.read('listNotices', () =>
        [...notices.values()]
          .filter((row) => row.tenant === (tenant ?? row.tenant) && row.job === (job ?? row.job))
          .sort((a, b) => b.at - a.at || Number(a.target.to > b.target.to) - Number(a.target.to < b.target.to))
          .slice(0, limit),
      ),
    pruneNotices: (before) =>
      connection.transaction('pruneNotices', async (tx) => {
        await tx.statement();
        for (const { id, nextAt, at, job } of notices.values())
          if (nextAt === null && (at < before || (job !== null && !jobs.has(job)))) tx.remove(notices, id);
      }),
  };
}
