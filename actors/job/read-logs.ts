import { LogStream } from '#contract/agent/attempt-report.ts';
import type { LogPage } from '#contract/api/shard-reports.ts';
import { GridError } from '#runtime/errors.ts';
import type { AttemptReportMethods, LogPosition } from '#store/attempt-reports.ts';

export interface LogRequest {
  /** Null: all shards. */
  readonly index: number | null;
  readonly streams: readonly LogStream[];
  /** `arrival` suits following a running job. */
  readonly order: 'shard' | 'arrival';
  /** The `next` of the previous page, or empty for the first. */
  readonly after: string;
}

function cursorOf({ order, after }: LogRequest): number | LogPosition | null {
  if (order === 'arrival' && /^\d{0,15}$/.test(after)) return Number(after);
  if (after === '') return null;
  const [, index, attempt, stream, offset] =
    (order === 'shard' && /^(\d{1,7})\.(\d{1,15})\.(stdout|stderr)\.(\d{1,16})$/.exec(after)) || [];
  if (stream !== undefined)
    return { index: Number(index), attempt: Number(attempt), stream: LogStream.parse(stream), offset: Number(offset) };
  throw new GridError('BAD_REQUEST', 'this is not a position in the logs', {
    path: 'after',
    fix: 'pass the `next` of the previous page, with the same `order`',
  });
}

/** One page of what a job's attempts wrote. */
export async function readLogs(store: Pick<AttemptReportMethods, 'readLogs'>, job: string, request: LogRequest): Promise<LogPage> {
  const rows = await store.readLogs(job, { index: request.index, streams: request.streams, after: cursorOf(request) });
  const entries = rows.map(({ index, attempt, device, stream, offset, bytes }) => {
    return { shard: index, attempt, device, stream, offset, base64: Buffer.from(bytes).toString('base64') };
  });
  const last = rows.at(-1);
  if (last === undefined) return { entries, next: request.after };
  return { entries, next: request.order === 'arrival' ? String(last.id) : `${last.index}.${last.attempt}.${last.stream}.${last.offset}` };
}
