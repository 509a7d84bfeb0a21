import { sql } from 'kysely';

import { BINDING_ATTEMPT_STATES } from '../../rules/claim-rules.ts';
import { BARRING_ATTEMPT_STATES } from '../../rules/attempt-rules.ts';
import type { ClaimRequest } from '../../claims.ts';
import { numbers } from '../arrays.ts';
import { stateList } from '../rows.ts';
import type { Tx } from '../transaction.ts';

/** The devices that may not run a shard: the rule of claim-rules.ts in SQL. */

export type AskingDevices = ReturnType<typeof askingDevices>;

type Barred = ReadonlyMap<number, readonly string[]>;

/** For jobs that accept any machine: the devices that already have an attempt on the shard. */
export async function barredInUnrestrictedJobs(tx: Tx, shardIds: readonly number[]): Promise<Barred> {
  if (shardIds.length === 0) return new Map();
  const { rows } = await sql<{ id: number; barred: readonly string[] }>`
    select s.id, array(
      select a.device from shard_attempts a where a.shard_id = s.id and a.state in (${stateList(BARRING_ATTEMPT_STATES)})
    ) as barred
    from unnest(${numbers(shardIds)}::bigint[]) s (id)
  `.execute(tx);
  return new Map(rows.map(({ id, barred }) => [id, barred]));
}

/** For jobs that restrict devices by reputation or machine class. */
export async function barredInRestrictedJobs(tx: Tx, shardIds: readonly number[], asking: AskingDevices): Promise<Barred> {
  if (shardIds.length === 0) return new Map();
  const { rows } = await sql<{ id: number; barred: readonly string[] }>`
    with asking as materialized (${asking})
    select s.id, array(
      select a.device from shard_attempts a where a.shard_id = s.id and a.state in (${stateList(BARRING_ATTEMPT_STATES)})
      union
      select d.id from asking d where ${isBarred('j')}
    ) as barred
    from job_shards s join jobs j on j.id = s.job_id where s.id = any(${numbers(shardIds)}::bigint[])
  `.execute(tx);
  return new Map(rows.map(({ id, barred }) => [id, barred]));
}

/** The requesting devices as rows, with their principals and machine classes. */
export function askingDevices(devices: readonly string[], classes: ClaimRequest['classes']) {
  return sql`
    select ids.id, ids.cpu_class, ids.gpu_class, d.principal, coalesce(d.trusted, false) as trusted
    from unnest(
      ${devices}::text[],
      ${devices.map((id) => classes?.get(id)?.cpu ?? null)}::text[],
      ${devices.map((id) => classes?.get(id)?.gpu ?? null)}::text[]
    ) ids (id, cpu_class, gpu_class) left join devices d on d.id = ids.id
  `;
}

/**
 * Whether device `d` is barred from shard `s`. It is if it already has an attempt or a vote. If the job uses reputation, it also is if
 * another device of its principal has one, if it is quarantined, or if only trusted devices may decide (those may check their own
 * principal). If the job binds shards to a machine class, it also is if its class differs from that of the existing attempts.
 */
export function isBarred(job: string) {
  return sql`(
    (${sql.ref(`${job}.app`)} is not null and s.core_only and not d.trusted)
    or exists (
      select 1 from shard_attempts a left join devices v on v.id = a.device
      where a.shard_id = s.id and a.state in (${stateList(BARRING_ATTEMPT_STATES)})
        and (a.device = d.id or (${sql.ref(`${job}.app`)} is not null and not d.trusted and v.principal = d.principal))
    )
    or exists (
      select 1 from device_reputation r where r.app = ${sql.ref(`${job}.app`)} and r.device = d.id and r.quarantine is not null
    )
    or (${sql.ref(`${job}.class_by`)} is not null and not s.core_only and ${isOfAnotherClass(job)})
  )`;
}

/** Mirrors `boundClass` in claim-rules.ts. A device that reports no class matches none. */
function isOfAnotherClass(job: string) {
  const own = sql`case ${sql.ref(`${job}.class_by`)} when 'cpu' then d.cpu_class else d.gpu_class end`;
  return sql`(${own} is null or ${own} is distinct from coalesce((
    select a.machine_class from shard_attempts a
    where a.shard_id = s.id and a.state in (${stateList(BINDING_ATTEMPT_STATES)})
    order by a.state = 'voted' desc, a.seq limit 1
  ), ${own}))`;
}
