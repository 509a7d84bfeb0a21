import type { HistorySpan } from '#contract/api/history.ts';
import type { NoticeFilter } from '#contract/api/notices.ts';

import type { Query, RouteCalls } from './transport.ts';

/** The state of the grid itself: its history, actors, notices, object store and log of sealed jobs. */
export function operationRoutes({ call }: RouteCalls) {
  return {
    history: (span: HistorySpan) => call('GET /api/history', { query: { span } }),
    actors: () => call('GET /api/actors'),
    actorSummary: (query: Query) => call('GET /api/actors/summary', { query }),
    examineActor: (path: string) => call('GET /api/actors/examine', { query: { path } }),
    notices: (filter: NoticeFilter = {}) => call('GET /api/notices', { query: filter }),
    noticeSecret: (tenant?: string, rotate = false) => call(`${rotate ? 'POST' : 'GET'} /api/notices/secret`, { query: { tenant } }),
    sweepObjects: (dryRun: boolean, full = false) =>
      call('POST /api/objects/sweep', { body: { dryRun, ...(full && { full }) }, isSlow: true }),
    /** A sweep that also frees the recent objects of deleted jobs. */
    sweepDeleted: () => call('POST /api/objects/sweep', { body: { dryRun: false, deleted: true }, isSlow: true }),
    verifyObjects: (quarantine: boolean) => call('POST /api/objects/verify', { body: { quarantine }, isSlow: true }),
    logHead: () => call('GET /api/log'),
    /** Proves that the log extends the one that had `from` entries. */
    logGrowth: (from: number) => call('GET /api/log/growth', { query: { from } }),
    formerKeys: () => call('GET /api/log/keys'),
  };
}
