import { inputLabel } from '#contract/api/shard-reports.ts';
import { headlineOf } from '#contract/jobs/failure-words.ts';
import type { JobFailure, ShardFailure } from '#contract/jobs/failure.ts';
import type { AttemptRow, JobRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import type { FailedShard } from './job.protocol.ts';
import type { ShardTable } from './job.state.ts';
import type { ShardCommands } from './attempts/shard-commands.ts';

type Inputs = Pick<ShardCommands, 'inputOf' | 'removeDamagedInput'>;

const LOST_OBJECT = '; its copy in the store is missing or damaged: submit the job again to upload it';

/** The reason of a failed job, for people and as fields. */
export interface Explained {
  readonly reason: string;
  readonly failure: JobFailure;
}

function lacksObject(failure: ShardFailure | undefined): boolean {
  return failure?.cause === 'damaged-object' || failure?.isObjectMissing === true;
}

async function explained(
  inputs: Inputs,
  shard: number,
  lead: string,
  attempt: Pick<AttemptRow, 'reason' | 'failure'>,
  advice = lacksObject(attempt.failure) ? LOST_OBJECT : '',
): Promise<Explained> {
  const label = inputLabel(await inputs.inputOf(shard));
  const reason = `${lead}${attempt.reason}${advice}${label === '' ? '' : ` (input: ${label})`}`;
  const { failure } = attempt;
  return { reason, failure: { shard, message: failure?.quote === undefined ? reason : lead + headlineOf(failure) } };
}

/** The reason for a job that ends because of one shard. Removes a damaged input first, because the submitter may try again at once. */
export async function shardFailure(inputs: Inputs, failed: FailedShard): Promise<Explained> {
  const { index, attempts, reason, damagedObject } = failed;
  const wasDamaged = await inputs.removeDamagedInput(index, damagedObject);
  const advice = wasDamaged ? '; its copy in the store was damaged and has been removed: submit the job again to upload it' : '';
  if (attempts === undefined) return explained(inputs, index, `shard ${index}: `, { reason });
  const count = attempts === 1 ? 'its attempt failed' : `${attempts} attempts failed, the last one`;
  return explained(inputs, index, `shard ${index}: ${count}: `, failed, damagedObject === undefined ? undefined : advice);
}

/** The reason for a job that ran to its end past failed shards; undefined if none has failed. */
export async function failureSummary(
  store: Pick<Store, 'attemptsOf'>,
  job: JobRow,
  table: ShardTable,
  inputs: Inputs,
): Promise<Explained | undefined> {
  const index = table.first('failed');
  if (index < 0) return undefined;
  const attempt = (await store.attemptsOf(job.id, index)).findLast(({ state }) => state === 'failed');
  const count = `${table.count('failed')} of ${table.states.length} shards failed`;
  return explained(inputs, index, `${count}; shard ${index}: `, attempt ?? { reason: 'the reason is unknown' });
}
