import { MAX_TARGETS, type NoticeFilter, type NoticeSummary, type NoticeTarget } from '#contract/api/notices.ts';
import { GridError } from '#runtime/errors.ts';

import type { JobTally } from './job-tally.ts';

/** A recipient of notifications. Equal targets of a tenant have the same `digest`. `ciphertext` is a webhook's encrypted URL. */
export type StoredTarget = NoticeTarget & { readonly digest: string; readonly ciphertext?: string };

/** @throws GridError CONFLICT if there are too many */
export function limitedTargets(targets: StoredTarget[]): StoredTarget[] {
  if (targets.length <= MAX_TARGETS) return targets;
  throw new GridError('CONFLICT', `at most ${MAX_TARGETS} notice targets are allowed`, { path: 'notify' });
}

/** A notice is pending while it has `nextAt`. Afterwards it has failed if it has an `error`, and was delivered otherwise. */
export type NoticeRow = Omit<NoticeSummary, 'to' | 'state'> & { readonly target: StoredTarget } & Pick<JobTally, 'interruptions'>;

/** The transaction of an event inserts its notices: one for each distinct target of its job or schedule, and of its tenant. */
export interface NoticeMethods {
  /**
   * Takes the notice that has been due longest, counts a delivery attempt, and makes it due again at `until`. It ignores the targets in
   * `skipped`, each given as its tenant, a space and its `to`.
   */
  claimNotice(at: number, until: number, skipped: readonly string[]): Promise<NoticeRow | null>;
  /** Records how an attempt ended. A failure is ignored once the notice was delivered or claimed again. */
  settleNotice(attempt: Pick<NoticeRow, 'id' | 'attempts' | 'nextAt' | 'error'>): Promise<void>;
  /** Newest first. */
  listNotices(query: NoticeFilter & { readonly limit: number }): Promise<readonly NoticeRow[]>;
  /** Deletes the notices that are older than `before` or whose job is deleted, unless they are pending. */
  pruneNotices(before: number): Promise<void>;
}
