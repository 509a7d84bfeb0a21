import type { JobRoutes } from '#actors/job/jobs.protocol.ts';
import type { AttemptReportMessage, LogStream } from '#contract/agent/attempt-report.ts';
import { type Fence, fenceText, type ObjectRef } from '#contract/primitives.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';

import type { HeldAttempt } from './held-attempts.ts';

/** The most released attempts to remember, because a stopped attempt sends its last report late. No machine has more slots. */
const MAX_RELEASED = 4_096;

interface Reporting extends HeldAttempt {
  /** The offset up to which each stream has arrived. */
  readonly ends: Record<LogStream, number>;
  /** The uploaded files of a failed attempt, as its job accepted them. The last report may name no other object. */
  permitted?: ObjectRef;
}

/** Passes a device's attempt reports to their jobs. A device can report only on its own attempts, and only append to their logs. */
export class ReportRelay {
  readonly #device: string;
  readonly #jobs: () => JobRoutes;
  readonly #reporting = new Map<string, Reporting>();
  readonly #released = new Set<string>();

  constructor(device: string, jobs: () => JobRoutes) {
    this.#device = device;
    this.#jobs = jobs;
  }

  /** The attempt may report from now on. */
  held(attempt: HeldAttempt): void {
    this.#reporting.set(fenceText(attempt.fence), { ...attempt, ends: { stdout: 0, stderr: 0 } });
  }

  /** @param mayReport false if its last report has arrived, as it does before a vote */
  released({ fence }: HeldAttempt, mayReport: boolean): void {
    const key = fenceText(fence);
    if (!mayReport) return this.#forget(key);
    if (this.#reporting.has(key)) this.#released.add(key);
    evictOldest(this.#released, MAX_RELEASED, (oldest) => this.#forget(oldest));
  }

  /** The job accepted this offer of the files that the attempt left. */
  permitted(fence: Fence, files: ObjectRef): void {
    const attempt = this.#reporting.get(fenceText(fence));
    if (attempt !== undefined) attempt.permitted = files;
  }

  received({ fence, logs: chunks, progress, usage, failedFiles, warnings, record }: AttemptReportMessage): void {
    const attempt = this.#reporting.get(fenceText(fence));
    if (attempt === undefined) return;
    const { job, index, ends, permitted } = attempt;
    const isPermitted = permitted !== undefined && permitted.sha256 === failedFiles?.sha256 && permitted.size === failedFiles.size;
    const logs = chunks.filter(({ stream, offset, bytes }) => {
      if (offset < ends[stream]) return false;
      ends[stream] = offset + bytes.length;
      return true;
    });
    if (usage !== undefined) this.#forget(fenceText(fence));
    this.#jobs().attemptReport({
      job,
      index,
      attempt: fence.seq,
      device: this.#device,
      logs,
      progress,
      usage,
      ...(usage && isPermitted && { failedFiles }),
      ...(warnings && { warnings }),
      ...(record && { record: usage ? record : { ...record, failed: true, isPartial: true } }),
    });
  }

  #forget(key: string): void {
    this.#reporting.delete(key);
    this.#released.delete(key);
  }
}
