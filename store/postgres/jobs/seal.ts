import { sql } from 'kysely';

import type { JobFailure } from '#contract/jobs/failure.ts';
import type { ShardState } from '#contract/jobs/job-states.ts';
import { logLeaf } from '#contract/receipts/log-leaf.ts';
import { sha256 } from '#runtime/identity/digest.ts';

import { NOT_NEEDED } from '../../history.ts';
import type { ManifestRow } from '../../rows.ts';
import { FINISHED_SHARD_STATES } from '../../rules/shard-rules.ts';
import { storableText } from '../../rules/storable-text.ts';
import { unfoldWhere } from '../shards/chunks.ts';
import { countRunning, endSuspension } from '../shards/count-attempts.ts';
import { eraseAfterJob } from '../devices/erasures.ts';
import { inEpoch } from '../hold-epochs.ts';
import { notifyOfJob } from '../notices.ts';
import { failureJson, isJobId, stateList } from '../rows.ts';
import type { Database, Tx } from '../transaction.ts';

/**
 * Seals a job by updating only its own row (see `sealedState`), however many shards it has. The shards are still locked, so that none is
 * reopened concurrently.
 *
 * Returns true again for the same manifest, so a commit of unknown outcome can be repeated.
 */
export async function seal(db: Database, manifest: ManifestRow, epoch: number, reason?: string, failure?: JobFailure): Promise<boolean> {
  const { job } = manifest;
  if (!isJobId(job)) return false;
  return inEpoch(db, job, epoch, async (tx) => {
    if (!(await lockAllFinished(tx, job, reason === undefined ? ['provisional'] : FINISHED_SHARD_STATES)))
      return sameManifest(tx, manifest);
    const { rows } = await sql<{ has_live_attempts: boolean }>`
      update jobs set finished_at = ${manifest.sealedAt},
        ${reason === undefined ? sql`state = 'done'` : sql`state = 'failed', reason = ${storableText(reason)}, failure = ${failureJson(failure)}`}
      where id = ${job} and state not in ('done', 'failed', 'cancelled')
      returning exists (select from shard_attempts where job_id = ${job} and state in ('leased', 'suspect')) or exists (
        select from shard_chunks c join chunk_attempts d on d.chunk = c.first_id where c.job_id = ${job} and d.state = 'leased'
      ) as has_live_attempts
    `.execute(tx);
    // The check above may have started before a concurrent seal that it then waited for.
    if (rows.length === 0) return sameManifest(tx, manifest);
    await sql`
      insert into manifests (job_id, body, signature, sealed_at)
      values (${job}, ${manifest.body}, ${manifest.signature}, ${manifest.sealedAt})
    `.execute(tx);
    if (rows[0]?.has_live_attempts) await endLiveAttempts(tx, manifest);
    tx.send(eraseAfterJob(job, manifest.sealedAt));
    tx.send(notifyOfJob(job));
    await appendToLog(tx, manifest);
    return true;
  });
}

/** No actor tracks the attempts of a sealed job, so those that are still live end here: a disconnected one expires, others are released. */
async function endLiveAttempts(tx: Tx, { job, sealedAt }: ManifestRow): Promise<void> {
  await unfoldWhere(tx, sql`c.job_id = ${job} and exists (select from chunk_attempts d where d.chunk = c.first_id and d.state = 'leased')`);
  await countRunning(tx, job, sealedAt);
  await sql`
    update shard_attempts set
      state = case state when 'suspect' then 'expired' else 'released' end,
      reason = case state when 'suspect' then reason else ${NOT_NEEDED} end,
      ended_at = ${sealedAt}::bigint, ${endSuspension(sealedAt)}
    where job_id = ${job} and state in ('leased', 'suspect')
  `.execute(tx);
}

/** Positions have no gaps, so concurrent seals wait here until the previous one has committed. */
async function appendToLog(tx: Tx, manifest: ManifestRow): Promise<void> {
  await sql`lock table manifest_log in share row exclusive mode`.execute(tx);
  await sql`
    insert into manifest_log (position, job_id, leaf)
    select coalesce(max(position) + 1, 0), ${manifest.job}::uuid, ${Buffer.from(logLeaf(manifest, sha256))} from manifest_log
  `.execute(tx);
}

/** Locks the job's shards. Returns whether all have one of these states, and the job is neither done nor failed. */
async function lockAllFinished(tx: Tx, job: string, states: readonly ShardState[]): Promise<boolean> {
  const chunks = await sql<{ ready: boolean | null }>`
    select bool_and(state = 'provisional') as ready
    from (select state from shard_chunks where job_id = ${job} order by first_id for no key update) locked
  `.execute(tx);
  if (chunks.rows[0]?.ready === false) return false;
  const { rows } = await sql<{ ready: boolean | null }>`
    select coalesce(bool_and(state in (${stateList(states)})), ${chunks.rows[0]?.ready === true}::boolean)
      and not exists (select from jobs where id = ${job} and state in ('done', 'failed'))
      and not exists (select from unbegun_shards where job_id = ${job} and begun < total) as ready
    from (select state from job_shards where job_id = ${job} order by id for no key update) locked
  `.execute(tx);
  return rows[0]?.ready === true;
}

async function sameManifest(tx: Tx, { job, body, signature }: ManifestRow): Promise<boolean> {
  const { rows } = await sql`select 1 from manifests where job_id = ${job} and body = ${body} and signature = ${signature}`.execute(tx);
  return rows.length === 1;
}
