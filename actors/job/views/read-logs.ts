import { buffer } from 'node:stream/consumers';

import type { Services } from '#actors/services.ts';
import { LogStream, RESULT_LOG_BYTES } from '#contract/agent/attempt-report.ts';
import type { LogPage } from '#contract/api/shard-reports.ts';
import { GridError } from '#runtime/errors.ts';
import { LOG_PAGE, type LogPosition, type LogRow } from '#store/attempt-reports.ts';
import type { JobRow, VoteRow } from '#store/rows.ts';

/** Votes are read for this many neighbouring shards at once. */
const WINDOW = 1_000;

type LogServices = Pick<Services<'readLogs' | 'votesOf'>, 'store' | 'objects'>;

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

/** An empty chunk means that stdout is the shard's output, and is replaced by that output's end. The page ends at its size limit. */
async function withOutputs({ store, objects }: LogServices, { id, spec }: JobRow, rows: readonly LogRow[]): Promise<LogRow[]> {
  const votes = new Map<number, VoteRow>();
  const marked = rows.filter(({ bytes }) => bytes.length === 0).map(({ index }) => index);
  for (const indexes of Map.groupBy(marked, (index) => Math.floor(index / WINDOW)).values()) {
    for (const vote of await store.votesOf(id, { from: Math.min(...indexes), to: Math.max(...indexes) + 1 }))
      if (vote.refusal === null) votes.set(vote.fence.seq, vote);
  }

  async function endOf({ bytes, output }: VoteRow): Promise<Pick<LogRow, 'offset' | 'bytes'>> {
    const offset = Math.max(0, output.size - RESULT_LOG_BYTES[spec.kind]);
    if (bytes !== null || offset === output.size) return { offset, bytes: new Uint8Array(bytes?.subarray(offset) ?? []) };
    const object = await objects.open(output.sha256, { first: offset });
    return { offset, bytes: object === null ? new Uint8Array() : await buffer(object.stream) };
  }

  const page: LogRow[] = [];
  let size = 0;
  for (const row of rows) {
    const vote = row.bytes.length === 0 ? votes.get(row.attempt) : undefined;
    const shown = vote === undefined ? row : { ...row, ...(await endOf(vote)) };
    page.push(shown);
    if ((size += shown.bytes.length) >= LOG_PAGE.bytes) break;
  }
  return page;
}

/** One page of what a job's attempts wrote. */
export async function readLogs(services: LogServices, job: JobRow, request: LogRequest): Promise<LogPage> {
  const stored = await services.store.readLogs(job.id, { index: request.index, streams: request.streams, after: cursorOf(request) });
  const rows = await withOutputs(services, job, stored);
  const entries = rows.map(({ index, attempt, device, stream, offset, bytes }) => {
    return { shard: index, attempt, device, stream, offset, base64: Buffer.from(bytes).toString('base64') };
  });
  const last = rows.at(-1);
  if (last === undefined) return { entries, next: request.after };
  return { entries, next: request.order === 'arrival' ? String(last.id) : `${last.index}.${last.attempt}.${last.stream}.${last.offset}` };
}
