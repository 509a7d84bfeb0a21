import type { DriverResult } from '#agent/drivers/driver.ts';
import {
  type AttemptReportMessage,
  type LogChunk,
  type LogStream,
  type ResourceSample,
  type ShardWarning,
  usageOf,
  VOTE_RECORD_BYTES,
} from '#contract/agent/attempt-report.ts';
import { recordBytes, type WatchRecord } from '#contract/agent/watch-record.ts';
import { type Fence, INLINE_LIMIT, type ObjectRef } from '#contract/primitives.ts';

import type { OnlyReport } from './attempt.protocol.ts';
import { LogBuffer } from './log-buffer.ts';

const REPORT_EVERY_MS = 200;
/** After a report with this many bytes the next one waits longer, which bounds what a log flood costs the link and the database. */
const FLOOD = { bytes: 64 * 1024, everyMs: 1_000 };

/** A line of stderr such as `progress 3/40`, `progress: 45%` or `progress 0.45`. Text may follow the number. */
const PROGRESS = /^progress:? *(\d+(?:\.\d+)?) *(?:(%)|(?:\/|of) *(\d+(?:\.\d+)?))?(?![\d./%])/gim;
const MAX_PROGRESS_LINE_LENGTH = 200;

/** The last share of work done that these complete lines report, from 0 to 1; undefined if they report none. */
export function progressIn(lines: string): number | undefined {
  const reported = Array.from(
    lines.matchAll(PROGRESS),
    ([, done, percent, total = percent === undefined ? '1' : '100']) => Number(done) / Number(total),
  );
  return reported.findLast((share) => share >= 0 && share <= 1);
}

export interface ReporterOptions {
  readonly fence: Fence;
  readonly after: (ms: number, run: () => void) => unknown;
  /** `taken` is called when the link has room for the report. */
  readonly send: (message: AttemptReportMessage, taken?: () => void) => void;
  /** If stdout is the result, which is stored anyway: how much of its unsent end a successful attempt still sends. */
  readonly resultLogBytes: number | undefined;
  /** The log of stdout may differ from the result, because secrets are masked in it. */
  readonly isMasked?: boolean;
}

/** Sends the logs, the progress and finally the resource usage of one attempt. One report at a time waits for the link. */
export interface AttemptReporter {
  log(stream: LogStream, bytes: Uint8Array): void;
  /** The first warning of each code goes into the last report, if the attempt succeeds. */
  warn(warning: ShardWarning): void;
  /** Adds the record of what the program did to the last report. */
  record(record: WatchRecord): void;
  /** Sends the record of a command that still runs. It replaces one that has not been sent yet. */
  recordSoFar(record: WatchRecord): void;
  /** Replaces a sample that has not been sent yet. */
  sample(sample: ResourceSample | undefined): void;
  /** Sends reports again after the link has started a new session, which drops the report that was waiting. */
  resume(): void;
  /** Sends the last report, or returns it if it can travel with the vote. `result` is null if nothing ran. */
  end(result: DriverResult | null, failedFiles?: ObjectRef): OnlyReport | undefined;
}

export function createAttemptReporter({ fence, after, send, resultLogBytes, isMasked = false }: ReporterOptions): AttemptReporter {
  const buffers = { stdout: new LogBuffer('stdout'), stderr: new LogBuffer('stderr') };
  let state: 'idle' | 'planned' | 'sending' | 'ended' = 'idle';
  let pauseMs = REPORT_EVERY_MS;
  let unfinishedLine = '';
  let hasSent = false;
  let sample: ResourceSample | undefined;
  let record: WatchRecord | undefined;
  let partial: WatchRecord | undefined;
  const warnings: ShardWarning[] = [];

  function progressOf(chunks: readonly LogChunk[]): { progress?: number } {
    const text = unfinishedLine + Buffer.concat(chunks.map(({ bytes }) => bytes)).toString('latin1');
    const end = Math.max(text.lastIndexOf('\n'), text.lastIndexOf('\r')) + 1;
    unfinishedLine = text.slice(end, end + MAX_PROGRESS_LINE_LENGTH);
    const progress = progressIn(text.slice(0, end));
    return progress === undefined ? {} : { progress };
  }

  function report(stdoutBytes?: number): AttemptReportMessage {
    const stderr = buffers.stderr.take();
    return { type: 'attemptReport', fence, logs: [...buffers.stdout.take(stdoutBytes), ...stderr], ...progressOf(stderr) };
  }

  function scheduleReport(): void {
    if (state !== 'idle' || (buffers.stdout.isEmpty && buffers.stderr.isEmpty && (sample ?? partial) === undefined)) return;
    state = 'planned';
    after(pauseMs, () => {
      if (state !== 'planned') return;
      state = 'sending';
      hasSent = true;
      const message = { ...report(), ...(sample && { sample }), ...(partial && { record: partial }) };
      sample = undefined;
      partial = undefined;
      const sizes = [recordBytes(message.record), ...message.logs.map(({ bytes }) => bytes.length)];
      pauseMs = Math.max(...sizes) >= FLOOD.bytes ? FLOOD.everyMs : REPORT_EVERY_MS;
      send(message, resume);
    });
  }

  function resume(): void {
    if (state === 'sending') state = 'idle';
    scheduleReport();
  }

  return {
    log(stream, bytes) {
      if (state === 'ended') return;
      buffers[stream].write(bytes);
      scheduleReport();
    },
    warn(warning) {
      if (!warnings.some(({ code }) => code === warning.code)) warnings.push(warning);
    },
    record(made) {
      record = made;
    },
    recordSoFar(made) {
      partial = made;
      scheduleReport();
    },
    sample(latest) {
      sample = latest;
      scheduleReport();
    },
    resume,
    end(result, failedFiles) {
      if (state === 'ended') return undefined;
      state = 'ended';
      const { exitCode, seconds, peakMemoryBytes, ...others } = usageOf(result);
      const usage = {
        // The coordinator ends a session over a value outside its schema. A WASM module can exit with any 32-bit number.
        exitCode: exitCode !== null && Number.isInteger(exitCode) && exitCode >= 0 && exitCode <= 255 ? exitCode : null,
        seconds: seconds && Math.max(0, seconds),
        peakMemoryBytes: peakMemoryBytes && Math.max(0, Math.round(peakMemoryBytes)),
        ...others,
      };
      const message = {
        ...report(result?.ok === true ? resultLogBytes : undefined),
        usage,
        ...(failedFiles && { failedFiles }),
        ...(record && { record }),
      };
      const stdoutIsOutput = resultLogBytes !== undefined && !isMasked;
      const isSmall =
        recordBytes(record) <= VOTE_RECORD_BYTES &&
        message.logs.every(({ stream, bytes }) => bytes.length <= INLINE_LIMIT || (stream === 'stdout' && stdoutIsOutput));
      // Votes are kept in the journal, whose format has no warnings.
      const hasWarnings = result?.ok === true && warnings.length > 0;
      if (result?.ok === true && !hasSent && isSmall && !hasWarnings) return { message, stdoutIsOutput };
      send(hasWarnings ? { ...message, warnings } : message);
      return undefined;
    },
  };
}
