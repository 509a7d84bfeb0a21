import { sql } from 'kysely';

import { BINDING_ATTEMPT_STATES } from '../claim-rules.ts';
import { BARRING_ATTEMPT_STATES } from '../shard-rules.ts';
import type { ClaimRequest } from '../claims.ts';
import { numbers } from './arrays.ts';
import { stateList } from './rows.ts';
import type { Tx } from './transaction.ts';

/** Who may not have an attempt of a shard: the rule of claim-rules.ts as statements. */

export type AskingDevices = ReturnType<typeof askingDevices>;

type Barred = ReadonlyMap<number, readonly string[]>;

/** From shards of jobs that count votes of any machine: whoever was given them. */
export async function barredOfAnyMachine(tx: Tx, shardIds: readonly number[]): Promise<Barred> {
  if (shardIds.length === 0) return new Map();
  const { rows } = await sql<{ id: number; barred: readonly string[] }>`
    select s.id, array(
      select a.device from shard_attempts a where a.shard_id = s.id and a.state in (${stateList(BARRING_ATTEMPT_STATES)})
    ) as barred
    from unnest(${numbers(shardIds)}::bigint[]) s (id)
  `.execute(tx);
  return new Map(rows.map(({ id, barred }) => [id, barred]));
}

/** From shards of jobs that look at who answers. */
export async function barredOfChosen(tx: Tx, shardIds: readonly number[], asking: AskingDevices): Promise<Barred> {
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

/** The devices that ask, who vouches for them, and how they compute. */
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
 * Whether the answer of device `d` on shard `s` would be worth nothing to its job. It has an attempt or a vote; if the job goes by
 * belief also: one of its principal has, it is in quarantine, or only trusted devices may decide (those may check their own
 * neighbours); and if its shards keep to one class of machines: it is of another than those that have voted or are at work.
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

/** As `boundClass` in claim-rules.ts has it. Who does not say how it computes is of another class than everybody. */
function isOfAnotherClass(job: string) {
  const own = sql`case ${sql.ref(`${job}.class_by`)} when 'cpu' then d.cpu_class else d.gpu_class end`;
  return sql`(${own} is null or ${own} is distinct from coalesce((
    select a.machine_class from shard_attempts a
    where a.shard_id = s.id and a.state in (${stateList(BINDING_ATTEMPT_STATES)})
    order by a.state = 'voted' desc, a.seq limit 1
  ), ${own}))`;
}
