import type { JobObservation, JobWatchRecord } from '#contract/agent/watch-record.ts';
import { EXPENDABLE_KINDS, mergeReport, type RecordBounds, type RecordCopy } from '#store/attempt-reports.ts';

import type { MemoryJob, Tables } from './tables.ts';

export function copiedRecords(tables: Tables, copies: readonly RecordCopy[]): MemoryJob['reports'] {
  const rows = copies.flatMap(({ index, from }) =>
    [...(tables.jobs.get(from.job)?.reports.values() ?? [])].flatMap(({ index: source, attempt, device, record }) =>
      source === from.index && record?.failed === false
        ? mergeReport(undefined, { job: from.job, index, attempt, device, logs: [], record: { ...record, seconds: 0 } })
        : [],
    ),
  );
  return new Map(rows.map((row) => [row.attempt, row]));
}

const keyOf = ({ kind, subject, detail }: JobObservation): string => `${kind}\0${subject}\0${detail}`;
const byShard = (a: JobObservation, b: JobObservation): number => a.shard - b.shard || (keyOf(a) < keyOf(b) ? -1 : 1);

function firstOfEach<T>(items: readonly T[], key: (item: T) => string): T[] {
  return [...Map.groupBy(items, key).values()].flatMap((equal) => equal.slice(0, 1));
}

function fitting<T>(items: readonly T[], limit: number, sizeOf: (item: T) => number): T[] {
  let sum = 0;
  return items.filter((item) => (sum += sizeOf(item)) <= limit);
}

export function mergeRecords({ shards, reports }: MemoryJob, bounds: RecordBounds): JobWatchRecord {
  const accepted = new Set(shards.flatMap(({ output }, index) => (output === null ? [] : index)));
  const rows = [...reports.values()];
  const counted = rows
    .flatMap(({ index, seconds, record }) => (record === undefined ? [] : { ...record, shard: index, whole: seconds ?? 0 }))
    .filter(({ shard, failed }) => !(failed && accepted.has(shard)))
    .sort((a, b) => Number(b.failed) - Number(a.failed) || a.shard - b.shard);
  const records = firstOfEach(counted, ({ observations, failed }) => JSON.stringify([observations, failed]));
  const read = fitting(records, bounds.read, ({ observations }) => observations.length);
  const all = read.flatMap(({ observations, shard, failed }) =>
    observations.map(([kind, subject, detail]) => ({ kind, subject, detail, shard, failed })),
  );
  const rankOf = ({ kind }: JobObservation): number => EXPENDABLE_KINDS.findIndex((each) => each === kind);
  const ranked = firstOfEach(all, keyOf).sort((a, b) => rankOf(a) - rankOf(b) || Number(b.failed) - Number(a.failed) || byShard(a, b));
  const kept = fitting(ranked.slice(0, bounds.observations), bounds.bytes, (each) =>
    Buffer.byteLength(each.kind + each.subject + each.detail),
  );
  const omitted = [...records.slice(read.length), ...ranked.slice(kept.length)].map(({ shard }) => shard);
  if (omitted.length > 0) kept.push({ kind: 'incomplete', subject: 'bound', detail: '', shard: Math.min(...omitted), failed: false });
  const ended = new Set([...accepted, ...rows.flatMap(({ index, exitCode }) => (exitCode === null ? [] : index))]);
  for (const { shard } of counted) ended.delete(shard);
  return {
    observations: firstOfEach(kept, keyOf).sort(byShard),
    unwatched: ended.size,
    watchSeconds: counted.reduce((sum, { seconds }) => sum + seconds, 0),
    seconds: counted.reduce((sum, { whole }) => sum + whole, 0),
  };
}
