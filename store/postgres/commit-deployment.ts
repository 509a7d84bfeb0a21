import { type RawBuilder, sql } from 'kysely';

import { PREPARED } from '#runtime/database/prepared-statements.ts';

import type { DeploymentCommit, DeploymentSize, Ownership } from '../deployments.ts';
import { lostOwnership } from '../lost-ownership.ts';
import { partitionOf } from '../rules/partition.ts';
import { numbers } from './arrays.ts';
import type { Database } from './transaction.ts';

/** True while the partition has this epoch. A takeover waits for the statement. */
export function holdsEpoch({ id, epoch }: Pick<Ownership, 'id' | 'epoch'>): RawBuilder<boolean> {
  return sql`exists (select from partitions where id = ${partitionOf(id)} and epoch = ${epoch} for share)`;
}

const json = (rows: unknown): RawBuilder<unknown> => sql`${JSON.stringify(rows)}::json`;

/**
 * Writes the commit in one statement, if the deployment still has the owner's version token (`stamp`). Empty writes are left out, because
 * each costs planning time.
 */
export async function commitDeployment(db: Database, owner: Ownership, commit: DeploymentCommit): Promise<DeploymentSize> {
  const { stamp, lastNumber, turns, seconds, versions, limits } = commit;
  const parts = writesOf(commit).map((write, n) => sql`, ${sql.raw(`part${n}`)} as (${write})`);
  const { rows } = await sql<DeploymentSize>`
    ${commit.deleted.length === 0 ? PREPARED : sql``}
    with touched as (${touchedEntities(owner, commit)}), own as (
      update deployments set stamp = ${stamp}, last_number = ${lastNumber}, turns = turns + ${turns}, seconds = seconds + ${seconds},
        (entities, state_bytes) = (
          select entities + count(*) filter (where creates and before is null) - count(before) filter (where goes),
            state_bytes + coalesce(sum(size - coalesce(before, 0)), 0)
          from touched
        )
        ${versions === undefined ? sql`` : sql`, versions = ${versions === null ? null : json(versions)}`}
        ${limits === undefined ? sql`` : sql`, max_entities = ${limits.entities}, max_bytes = ${limits.bytes}`}
      where id = ${owner.id} and stamp = ${owner.stamp} and ${holdsEpoch(owner)} returning id, entities, state_bytes
    ) ${sql.join(parts, sql``)}
    select entities, state_bytes as "stateBytes" from own
  `.execute(db);
  if (rows[0] === undefined) throw lostOwnership(owner);
  return rows[0];
}

/**
 * The entities that change or are deleted (`goes`). `before` is the size of the stored state, or null without a row. `place` and `size`
 * locate the new state in the buffer of `writeEntities`, and are null if the state stays.
 */
function touchedEntities({ id }: Ownership, { entities, ended, deleted }: DeploymentCommit): RawBuilder<unknown> {
  let next = 1;
  const changed = entities.map(({ state, ...entity }) => ({
    ...entity,
    size: state?.length,
    place: state && (next += state.length) - state.length,
  }));
  const gone = [...ended, ...deleted].map((entity) => ({ ...entity, size: 0, goes: true }));
  return sql`
    select n.*, e.before from json_to_recordset(${json([...changed, ...gone])}) n (
      kind text, id text, place int, size int, preview text, turns bigint, "activeAt" bigint, device text, crashes int, "lastCrash" json,
      creates boolean, goes boolean
    ) left join lateral (
      select coalesce(octet_length(state), 0) as before from deployment_entities e
      where (deployment, e.kind, e.id) = (${id}::uuid, n.kind, n.id) offset 0
    ) e on true
  `;
}

function writesOf({
  entities,
  messages,
  removed,
  cancelled,
  deleted,
  ended,
  calls,
  endedTurns,
  forgottenCalls,
}: DeploymentCommit): RawBuilder<unknown>[] {
  // `own` is the deployment's updated row, and is empty if the ownership is lost. `offset 0` forces one index lookup per row.
  const writes = [];
  if (entities.length > 0) writes.push(writeEntities(entities));
  if (messages.length > 0) {
    writes.push(sql`
      insert into deployment_messages
        (deployment, number, kind, id, message, payload, crashes, timer, due_at, every_ms, failing_since, turn, error)
      select own.id, n.* from own, json_to_recordset(${json(messages)}) n (
        number bigint, kind text, id text, message text, payload text, crashes int, timer text, "dueAt" bigint, "everyMs" bigint,
        "failingSince" bigint, turn text, error text
      )
      on conflict (deployment, number) do update set crashes = excluded.crashes, timer = excluded.timer, due_at = excluded.due_at,
        failing_since = excluded.failing_since, turn = excluded.turn, error = excluded.error
    `);
  }
  if (removed.length > 0) {
    writes.push(
      sql`delete from deployment_messages where deployment = (select id from own) and number = any(${numbers(removed)}::bigint[])`,
    );
  }
  if (cancelled.length > 0) {
    writes.push(sql`
      delete from deployment_messages where ctid = any(array(
        select m.ctid from own, json_to_recordset(${json(cancelled)}) n (kind text, id text, timer text), lateral (
          select ctid, due_at from deployment_messages where (deployment, kind, id, timer) = (own.id, n.kind, n.id, n.timer) offset 0
        ) m where m.due_at is not null
      ))
    `);
  }
  if (ended.length > 0) {
    for (const [table, condition] of [
      ['deployment_entities', sql`true`],
      ['deployment_messages', sql`due_at is not null`],
    ] as const) {
      writes.push(sql`
        delete from ${sql.table(table)} where ctid = any(array(
          select m.ctid from own, json_to_recordset(${json(ended)}) n (kind text, id text), lateral (
            select ctid, ${condition} as goes from ${sql.table(table)} where (deployment, kind, id) = (own.id, n.kind, n.id) offset 0
          ) m where m.goes
        ))
      `);
    }
  }
  for (const { kind, id } of deleted) {
    for (const table of ['deployment_entities', 'deployment_messages'])
      writes.push(sql`delete from ${sql.table(table)} where deployment = (select id from own) and kind = ${kind} and id = ${id}`);
  }
  if (calls.length > 0) {
    writes.push(sql`
      insert into deployment_calls (deployment, key, digest, outcome, at, turn, summary)
      select own.id, n.* from own, json_to_recordset(${json(calls.map((call) => ({ ...call, outcome: JSON.stringify(call.outcome) })))})
        n (key text, digest text, outcome text, at bigint, turn text, summary text)
    `);
  }
  if (endedTurns.length > 0)
    writes.push(sql`delete from deployment_calls where deployment = (select id from own) and turn = any(${[...endedTurns]}::text[])`);
  if (forgottenCalls.length > 0)
    writes.push(sql`delete from deployment_calls where deployment = (select id from own) and key = any(${[...forgottenCalls]}::text[])`);
  return writes;
}

function writeEntities(entities: DeploymentCommit['entities']): RawBuilder<unknown> {
  // One binary parameter holds all states: an array of bytea would travel as hexadecimal text.
  const states = Buffer.concat(entities.flatMap(({ state }) => state ?? []));
  return sql`
    insert into deployment_entities as e (deployment, kind, id, state, preview, turns, active_at, device, crashes, last_crash)
    select own.id, n.kind, n.id, substring(${states}::bytea from place for size), preview, turns, "activeAt", device, crashes, "lastCrash"
    from own, touched n where goes is null and (creates or before is not null)
    on conflict (deployment, kind, id) do update set
      state = coalesce(excluded.state, e.state), preview = coalesce(excluded.preview, e.preview),
      turns = e.turns + excluded.turns, active_at = excluded.active_at,
      device = coalesce(excluded.device, e.device), crashes = e.crashes + excluded.crashes, last_crash = coalesce(excluded.last_crash, e.last_crash)
  `;
}
