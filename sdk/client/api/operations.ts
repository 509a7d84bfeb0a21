import type { ActorDetail, ActorSummary, ActorTree } from '#contract/api/actor-summary.ts';
import type { GridHistory, HistorySpan } from '#contract/api/history.ts';
import type { VerifyReport } from '#contract/api/object-faults.ts';
import type { SweepReport } from '#contract/api/sweep-report.ts';
import type { SignedKeyList } from '#contract/receipts/former-keys.ts';
import type { LogGrowth, SignedHead } from '#contract/receipts/manifest-log.ts';

import type { Query, Verbs } from './transport.ts';

/** The state of the grid itself: its history, actors, object store and log of sealed jobs. */
export function operationRoutes({ get, postSlow }: Verbs) {
  return {
    history: (span: HistorySpan) => get<GridHistory>('/api/history', { span }),
    actors: () => get<ActorTree>('/api/actors'),
    actorSummary: (query: Query) => get<ActorSummary>('/api/actors/summary', query),
    examineActor: (path: string) => get<ActorDetail>('/api/actors/examine', { path }),
    sweepObjects: (dryRun: boolean) => postSlow<SweepReport>('/api/objects/sweep', { dryRun }),
    verifyObjects: (quarantine: boolean) => postSlow<VerifyReport>('/api/objects/verify', { quarantine }),
    logHead: () => get<SignedHead>('/api/log'),
    /** Proves that the log extends the one that had `from` entries. */
    logGrowth: (from: number) => get<LogGrowth>('/api/log/growth', { from }),
    formerKeys: () => get<SignedKeyList>('/api/log/keys'),
  };
}
