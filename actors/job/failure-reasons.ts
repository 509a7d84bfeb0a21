import { inputLabel } from '#contract/api/shard-reports.ts';
import type { JobRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import type { ShardFailure } from './job.protocol.ts';
import type { ShardTable } from './job.state.ts';
import type { ShardCommands } from './attempts/shard-commands.ts';

type Inputs = Pick<ShardCommands, 'inputOf' | 'removeDamagedInput'>;

async function inputNote(inputs: Inputs, index: number): Promise<string> {
  const label = inputLabel(await inputs.inputOf(index));
  return label === '' ? '' : ` (input: ${label})`;
}

/** The reason of a job that ends because of one shard. Removes a damaged input first, because the submitter may try again at once. */
export async function shardFailure(inputs: Inputs, { index, reason, damagedObject }: ShardFailure): Promise<string> {
  const wasDamaged = await inputs.removeDamagedInput(index, damagedObject);
  const advice = wasDamaged ? '; its copy in the store was damaged and has been removed: submit the job again to upload it' : '';
  return `shard ${index}: ${reason}${advice}${await inputNote(inputs, index)}`;
}

/** The reason of a job that ran to its end past failed shards; undefined if none has failed. */
export async function failureSummary(
  store: Pick<Store, 'attemptsOf'>,
  job: JobRow,
  table: ShardTable,
  inputs: Inputs,
): Promise<string | undefined> {
  const index = table.first('failed');
  if (index < 0) return undefined;
  const attempt = (await store.attemptsOf(job.id, index)).findLast(({ state }) => state === 'failed');
  const count = `${table.count('failed')} of ${table.states.length} shards failed`;
  return `${count}; shard ${index}: ${attempt?.reason ?? 'the reason is unknown'}${await inputNote(inputs, index)}`;
}
