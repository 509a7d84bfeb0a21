import { type RawBuilder, sql } from 'kysely';

import type { LogStream } from '#contract/agent/attempt-report.ts';
import { DEFAULT_LIMITS } from '#contract/deployments/limits.ts';
import type { Outcome } from '#contract/deployments/turns.ts';
import { PREPARED } from '#runtime/database/prepared-statements.ts';

import {
  type CallRow,
  type DeploymentMethods,
  type DeploymentRow,
  type EntityName,
  type EntityRow,
  type ListedDeployment,
  type MessageRow,
  type Ownership,
  STATE_PAGE_BYTES,
} from '../deployments.ts';
import { lostOwnership } from '../lost-ownership.ts';
import { partitionOf } from '../rules/partition.ts';
import { commitDeployment, holdsEpoch } from './commit-deployment.ts';
import { inEpoch } from './hold-epochs.ts';
import { type Database, inTransaction } from './transaction.ts';

const ROWS_PER_PURGE = 10_000;

const DEPLOYMENT = sql`
  id, tenant, name, versions, last_number as "lastNumber", turns, seconds, entities, state_bytes as "stateBytes",
  json_build_object('entities', max_entities, 'bytes', max_bytes) as limits
`;
const SELECT_LISTED = sql`
  select ${DEPLOYMENT}, (select count(*)::int from deployment_messages where deployment = d.id and error is not null) as "setAside"
  from deployments d
`;
const ENTITY = sql`
  kind, id, turns, coalesce(octet_length(state), 0) as "stateBytes", active_at as "activeAt", device, crashes, last_crash as "lastCrash"
`;
const MESSAGE_FILTERS = {
  queued: sql`due_at is null and error is null`,
  timers: sql`due_at is not null`,
  'set-aside': sql`error is not null`,
};

const idOf = (of: Ownership | string): string => (typeof of === 'string' ? of : of.id);

/** One row for each entity, with its `place` in the list. `state` and `size` are null if it is not stored. */
function statesOf(of: Ownership | string, entities: readonly EntityName[]): RawBuilder<unknown> {
  return sql`
    unnest(${entities.map(({ kind }) => kind)}::text[], ${entities.map(({ id }) => id)}::text[]) with ordinality n (kind, id, place)
    left join lateral (
      select state, coalesce(octet_length(state), 0) as size from deployment_entities e
      where (deployment, e.kind, e.id) = (${idOf(of)}::uuid, n.kind, n.id) offset 0
    ) e on true
  `;
}

function sampleOf(deployment: string, kinds: readonly string[], each: number): RawBuilder<unknown> {
  const first = (order: RawBuilder<unknown>): RawBuilder<unknown> => sql`
    select id, row_number() over (order by ${order}) as place from (
      select id, active_at from deployment_entities e
      where deployment = ${deployment} and e.kind = k.kind and state is not null and active_at is distinct from (last_crash->>'at')::bigint
      order by ${order} limit ${each}
    ) chosen
  `;
  return sql`
    select kind, id
    from unnest(${[...kinds]}::text[]) k (kind), lateral (${first(sql`active_at, id`)} union all ${first(sql`active_at desc, id desc`)}) s
    group by kind, id order by min(place), kind, id
  `;
}

export function deploymentMethods(db: Database): DeploymentMethods {
  const rowsOf = async <Row>(query: RawBuilder<unknown>): Promise<Row[]> => (await query.execute(db)).rows as Row[];

  /** Runs the query, and checks in the same snapshot that the deployment has the owner's version token (`stamp`). An id skips the check. */
  async function asOwner<Row>(owner: Ownership | string, query: RawBuilder<unknown>): Promise<Row[]> {
    if (typeof owner === 'string') return rowsOf<Row>(query);
    const rows = await rowsOf<Row & { found: true | null }>(sql`
      select q.* from deployments d left join (select true as found, * from (${query}) given) q on true
      where d.id = ${owner.id} and d.stamp = ${owner.stamp}
    `);
    if (rows.length === 0) throw lostOwnership(owner);
    return rows.flatMap(({ found, ...row }) => (found === null ? [] : [row as Row]));
  }

  return {
    createDeployment: ({ id, tenant, name }, epoch) =>
      inEpoch(db, id, epoch, async (tx) => {
        tx.send(sql`
          insert into deployments (id, partition, tenant, name, stamp, versions, last_number, turns, seconds, max_entities, max_bytes)
          values (${id}, ${partitionOf(id)}, ${tenant}, ${name}, '', '[]', 0, 0, 0, ${DEFAULT_LIMITS.entities}, ${DEFAULT_LIMITS.bytes})
          on conflict do nothing
        `);
      }),
    claimDeployment: ({ id, epoch, stamp }) =>
      inEpoch(db, id, epoch, async (tx) => {
        const { rows } = await sql<DeploymentRow>`update deployments set stamp = ${stamp} where id = ${id} returning ${DEPLOYMENT}`.execute(
          tx,
        );
        return rows[0] ?? null;
      }),
    commitDeployment: (owner, commit) => commitDeployment(db, owner, commit),
    purgeDeployment: (owner) => purge(db, owner),
    async entityStates(of, entities) {
      const rows = await asOwner<{ state: Uint8Array | null }>(
        of,
        sql`
          select state from (
            select place, state, sum(size) over (order by place rows between unbounded preceding and 1 preceding) as before
            from ${statesOf(of, entities)}
          ) sized where coalesce(before, 0) < ${STATE_PAGE_BYTES} order by place
        `,
      );
      return rows.map(({ state }) => state && new Uint8Array(state));
    },
    async entitySizes(owner, entities) {
      const rows = await asOwner<{ size: number | null }>(owner, sql`select size from ${statesOf(owner, entities)} order by place`);
      return rows.map(({ size }) => size);
    },
    sampleEntities: (deployment, kinds, each) => rowsOf(sampleOf(deployment, kinds, each)),
    messageNames: (id) =>
      rowsOf(sql`select distinct kind, message from deployment_messages where deployment = ${id} and error is null order by kind, message`),
    timerNames: (owner, entities) =>
      asOwner(
        owner,
        sql`
          select n.kind, n.id, t.timers from json_to_recordset(${JSON.stringify(entities)}::json) n (kind text, id text, "moreThan" int), lateral (
            select array_agg(timer) as timers from deployment_messages m
            where (deployment, m.kind, m.id) = (${owner.id}::uuid, n.kind, n.id) and timer is not null and error is null
          ) t where cardinality(t.timers) > n."moreThan"
        `,
      ),
    async findCalls(owner, keys, apiKeys) {
      // The subqueries hide the lengths of the arrays from the planner, which would otherwise plan every run again.
      const query = sql`
        ${PREPARED}
        select key, digest, outcome, at from deployment_calls where key = any((select ${[...keys]}::text[])::text[])
        union all
        select id, null, null, null from api_keys where id = any((select ${[...apiKeys]}::text[])::text[]) and revoked_at is null
      `;
      const rows = await asOwner<Pick<CallRow, 'key' | 'digest' | 'at'> & { outcome: string | null }>(owner, query);
      const valid = new Set(rows.flatMap(({ key, outcome }) => (outcome === null ? key : [])));
      return {
        calls: rows.flatMap(({ outcome, ...row }) => (outcome === null ? [] : { ...row, outcome: JSON.parse(outcome) as Outcome })),
        revoked: apiKeys.filter((id) => !valid.has(id)),
      };
    },
    recordedAsks: (owner, turns) =>
      asOwner(
        owner,
        sql`
          select key, digest, turn, summary from deployment_calls
          where deployment = ${owner.id} and turn = any(${[...turns]}::text[]) and summary is not null order by key collate "C"
        `,
      ),
    pruneCalls: (...args) => pruneCalls(db, ...args),
    deploymentMessages(of, { which, entity, after = 0, limit }) {
      const query = sql`
        select number, kind, id, message, payload, crashes, timer, due_at as "dueAt", every_ms as "everyMs",
          failing_since as "failingSince", turn, error
        from deployment_messages where deployment = ${idOf(of)} and number > ${after} and ${MESSAGE_FILTERS[which]}
          ${entity === undefined ? sql`` : sql`and kind = ${entity.kind} and id = ${entity.id}`}
        order by ${which === 'timers' ? sql`due_at, number` : sql`number`} limit ${limit}
      `;
      return asOwner<MessageRow>(of, query);
    },

    findDeployment: async (id) => (await rowsOf<ListedDeployment>(sql`${SELECT_LISTED} where id = ${id}`))[0] ?? null,
    listDeployments: (tenant) =>
      rowsOf<ListedDeployment>(sql`
        ${SELECT_LISTED} ${tenant === null ? sql`` : sql`where tenant = ${tenant}`}
        order by tenant collate "C", name collate "C"
      `),
    async deploymentsIn(partitions) {
      const rows = await rowsOf<{ id: string }>(
        sql`select id from deployments where partition = any(${[...partitions]}::int[]) order by id`,
      );
      return rows.map(({ id }) => id);
    },
    async countTimers(id) {
      const query = sql`select count(*)::int as timers from deployment_messages where deployment = ${id} and due_at is not null`;
      return (await rowsOf<{ timers: number }>(query))[0]?.timers ?? 0;
    },
    listEntities: (deployment, { kind, prefix, after, limit }) =>
      rowsOf<EntityRow>(sql`
        select ${ENTITY} from deployment_entities where deployment = ${deployment} ${kind === undefined ? sql`` : sql`and kind = ${kind}`}
          ${prefix === undefined ? sql`` : sql`and starts_with(id, ${prefix})`}
          ${after === undefined ? sql`` : sql`and (kind, id) > (${after.kind}, ${after.id})`}
        order by kind, id limit ${limit}
      `),
    async findEntity(deployment, { kind, id }) {
      const [row] = await rowsOf<EntityRow & { preview: string | null }>(
        sql`select ${ENTITY}, preview from deployment_entities where deployment = ${deployment} and kind = ${kind} and id = ${id}`,
      );
      return row ?? null;
    },
    deploymentJobs: (id) =>
      rowsOf(sql`
        select id, state not in ('done', 'failed', 'cancelled') as "isOpen" from jobs where deployment = ${id} order by submitted_at desc, id desc
      `),
    async deploymentLogs(id, after, limit, containing = '') {
      const order = after === null ? sql`id desc` : sql`id`;
      const rows = await rowsOf<{ id: number; stream: LogStream; bytes: Uint8Array }>(sql`
        select l.* from (select id as job from jobs where deployment = ${id}) j, lateral (
          select id, stream, bytes from attempt_logs where job_id = j.job and id > ${after ?? 0} and octet_length(bytes) > 0
            and position(${Buffer.from(containing)}::bytea in bytes) > 0
          order by ${order} limit ${limit}
        ) l order by ${order} limit ${limit}
      `);
      return rows.sort((a, b) => a.id - b.id).map((row) => ({ ...row, bytes: new Uint8Array(row.bytes) }));
    },
  };
}

async function pruneCalls(db: Database, deployment: string, before: number, limit: number, openRoots: readonly string[]): Promise<number> {
  const { numAffectedRows } = await sql`
    delete from deployment_calls where ctid = any(array(
      select ctid from deployment_calls c where deployment = ${deployment} and at < ${before} and (c.turn is null or not exists (
        select from deployment_messages m where m.deployment = ${deployment} and coalesce(m.turn, m.number::text) = split_part(c.turn, '/', 1)
      ) and split_part(c.turn, '/', 1) <> all(${[...openRoots]}::text[])) limit ${limit}
    ))
  `.execute(db);
  return Number(numAffectedRows);
}

function purge(db: Database, owner: Ownership): Promise<boolean> {
  const { id, stamp } = owner;
  return inTransaction(db, async (tx) => {
    const { rows } = await sql`select from deployments where id = ${id} and stamp = ${stamp} and ${holdsEpoch(owner)} for update`.execute(
      tx,
    );
    if (rows.length === 0) throw lostOwnership(owner);
    for (const table of ['deployment_entities', 'deployment_messages', 'deployment_calls'].map((name) => sql.table(name))) {
      const { numAffectedRows = 0n } = await sql`
        delete from ${table} where ctid = any(array(select ctid from ${table} where deployment = ${id} limit ${ROWS_PER_PURGE}))
      `.execute(tx);
      if (numAffectedRows >= ROWS_PER_PURGE) return true;
    }
    tx.send(sql`delete from deployments where id = ${id}`);
    return false;
  });
}
