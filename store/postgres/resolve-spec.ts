import { sql } from 'kysely';

import { type JobSpec, maxErrorOf } from '#contract/jobs/job-spec.ts';

import { partitionOf } from '../partition.ts';
import { programOf } from '../program.ts';
import { commandHashOf } from '../reused-shards.ts';
import { holdEpochs } from './hold-epochs.ts';
import { isJobId } from './rows.ts';
import { type Database, inTransaction } from './transaction.ts';

/** A single-row update needs no lock beforehand. */
export async function resolveSpec(db: Database, id: string, epoch: number, spec: JobSpec): Promise<boolean> {
  if (!isJobId(id)) return false;
  return inTransaction(db, async (tx) => {
    await holdEpochs(tx, [[partitionOf(id), epoch]]);
    const { rows } = await sql`
      update jobs set spec = ${JSON.stringify(spec)}::json, command_hash = ${commandHashOf(spec)}, outline = null,
        app = ${maxErrorOf(spec) === null ? null : programOf(spec).sha256}
      where id = ${id} and state = 'queued' returning id
    `.execute(tx);
    return rows.length === 1;
  });
}
