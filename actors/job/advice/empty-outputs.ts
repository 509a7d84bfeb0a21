import { NO_MATCH } from '#contract/api/job-status.ts';
import { shardLabel } from '#contract/api/shard-reports.ts';
import { mapShardCount } from '#contract/jobs/job-spec.ts';
import { shardInputOf } from '#contract/jobs/shard-command.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';
import { isEmptyFileSet } from '#runtime/files/file-set.ts';
import type { Objects } from '#runtime/objects/objects.ts';
import type { JobRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import { TableRows } from '../attempts/table-rows.ts';

/** Names the shards that succeeded without an output file, as a converter does that refuses its document and exits with 0. */

const MAX_NAMED_SHARDS = 5;
const PAGE_SHARDS = 10_000;
const QUOTED = { lines: 2, length: 200 };

/** The last lines of the latest attempt that wrote any, as a clause to append. Empty if there are none. */
export async function stderrClause(store: Pick<Store, 'readLogs'>, job: string, index: number): Promise<string> {
  const chunks = await store.readLogs(job, { index, streams: ['stderr'], after: null });
  const latest = chunks.filter(({ attempt }) => attempt === chunks.at(-1)?.attempt).map(({ bytes }) => bytes);
  const lines = Buffer.concat(latest)
    .toString()
    .trim()
    .split(/[\r\n]+/);
  const text = lines.slice(-QUOTED.lines).join(' | ').slice(-QUOTED.length).toWellFormed();
  return text === '' ? '' : `, stderr "${text.replaceAll(/[\p{Cc}\p{Cf}]/gu, ' ')}"`;
}

interface Stores {
  readonly store: Pick<Store, 'shardsOf' | 'readLogs'>;
  readonly objects: Objects;
}

/** The coordinator checks this, so that it also covers reused results, the steps of a pipeline and agents of any version. */
export async function emptyOutputWarning({ store, objects }: Stores, { id, spec }: JobRow): Promise<string | null> {
  if (spec.outputs === undefined || spec.open !== undefined) return null;
  if (policyOf(spec).savesWork && (spec.outputs.includes('.') || spec.continue === true)) return null;
  const count = mapShardCount(spec);
  const empty: number[] = [];
  for (let from = 0; from < count; from += PAGE_SHARDS) {
    const shards = await store.shardsOf(id, { from, to: Math.min(count, from + PAGE_SHARDS) });
    for (const { index, output } of shards) if (output !== null && isEmptyFileSet(output)) empty.push(index);
  }
  if (empty.length === 0) return null;
  const rows = 'table' in spec.shards ? new TableRows(objects, spec.shards.table) : null;
  const named: string[] = [];
  for (const shard of empty.slice(0, MAX_NAMED_SHARDS)) {
    const input = shardInputOf(spec, shard, rows && (await rows.row(shard)));
    named.push(shardLabel({ shard, input }) + (await stderrClause(store, id, shard)));
  }
  if (empty.length > MAX_NAMED_SHARDS) named.push(`all: corpgrid results ${shortId(id)} --table -`);
  return `in ${empty.length === 1 ? '1 shard' : `${empty.length} shards`} ${NO_MATCH}: ${named.join('; ')}`;
}
