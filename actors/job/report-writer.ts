import { claimUploads } from '#actors/services/ownership/device-uploads.ts';
import type { Services } from '#actors/services.ts';
import { recordBytes } from '#contract/agent/watch-record.ts';
import { scopeOfJob } from '#contract/pools/pool-rules.ts';
import type { Settled, Timer } from '#runtime/actor/actor.ts';
import type { NewAttemptReport } from '#store/attempt-reports.ts';

/** Reports wait this long for others, so that short attempts share a transaction. */
const GATHER_MS = 100;
const RETRY_MS = 1_000;
/**
 * While the database is slow or unavailable, log chunks beyond this are dropped, and then the reports' `record` fields. Readers see the
 * gap.
 */
const MAX_WAITING_BYTES = 64 * 1024 * 1024;
const BATCH_BYTES = 8 * 1024 * 1024;
/** What a report costs besides its logs and its record. */
const REPORT_BYTES = 512;

export interface ReportWriterOptions {
  readonly services: Pick<Services<'recordAttemptReports' | 'findJob' | 'grantObjects' | 'ownedObjects'>, 'store' | 'objects' | 'log'>;
  /** Wall clock, ms. */
  readonly now: () => number;
  readonly after: (ms: number, run: () => void) => Timer;
  readonly pipe: <T>(work: Promise<T>, then: (result: Settled<T>) => void) => void;
}

/** Writes the attempt reports of all jobs of one coordinator in batches, one batch at a time. */
export interface ReportWriter {
  add(report: NewAttemptReport): void;
  /** Resolves when the reports that were added before are stored, or the store has failed. Never rejects. */
  flush(): Promise<void>;
}

function bytesOf({ logs, record }: NewAttemptReport): number {
  return logs.reduce((sum, { bytes }) => sum + bytes.length, REPORT_BYTES + recordBytes(record));
}

export function createReportWriter({ services, now, after, pipe }: ReportWriterOptions): ReportWriter {
  const waiting: NewAttemptReport[] = [];
  let waitingBytes = 0;
  let isPlanned = false;
  let isFailing = false;
  let last = Promise.resolve(true);

  /** Removes the output files of failed attempts that a device has named but not uploaded. */
  async function withUploadedFiles(reports: readonly NewAttemptReport[]): Promise<NewAttemptReport[]> {
    const unproven = new Set(reports.filter(({ failedFiles }) => failedFiles !== undefined));
    for (const [id, ofJob] of Map.groupBy(unproven, ({ job }) => job)) {
      const job = await services.store.findJob(id);
      if (job === null) continue;
      const files = ofJob.flatMap(({ failedFiles }) => failedFiles ?? []);
      const uploaded = await claimUploads(services, scopeOfJob(job), files, now());
      for (const report of ofJob) {
        const { sha256 = '', size = -1 } = report.failedFiles ?? {};
        if (uploaded.get(sha256)?.size === size) unproven.delete(report);
      }
    }
    return reports.map((report) => (unproven.has(report) ? { ...report, failedFiles: undefined } : report));
  }

  /** Returns false if the store failed. */
  async function write(): Promise<boolean> {
    for (let left = waiting.length; left > 0;) {
      let bytes = 0;
      const end = waiting.findIndex((report) => (bytes += bytesOf(report)) >= BATCH_BYTES) + 1 || waiting.length;
      try {
        await services.store.recordAttemptReports(await withUploadedFiles(waiting.slice(0, end)));
      } catch (error) {
        if (!isFailing) services.log.warn({ error, waiting: waiting.length }, 'attempt logs are not stored yet');
        isFailing = true;
        return false;
      }
      isFailing = false;
      waiting.splice(0, end);
      waitingBytes -= bytes;
      left -= end;
    }
    return true;
  }

  function plan(ms: number): void {
    if (isPlanned || waiting.length === 0) return;
    isPlanned = true;
    after(ms, () =>
      pipe((last = last.then(write)), (result) => {
        isPlanned = false;
        plan(result.ok && result.value ? GATHER_MS : RETRY_MS);
      }),
    );
  }

  return {
    add(report) {
      const forms = [report, { ...report, logs: [] }, { ...report, logs: [], record: undefined }];
      const fitting = forms.find((each) => waitingBytes + bytesOf(each) <= MAX_WAITING_BYTES);
      if (fitting === undefined) return;
      waiting.push(fitting);
      waitingBytes += bytesOf(fitting);
      plan(GATHER_MS);
    },
    async flush() {
      if (waiting.length > 0) await (last = last.then(write));
    },
  };
}
