import { sql, type Kysely } from 'kysely';

import { type ClusterStore, type NodeRow, type PartitionRow, statusWith } from '../cluster-store.ts';

/** The name that a node's connections carry, so that the survivors can end them. PostgreSQL keeps 63 bytes of it. */
export function connectionName(nodeId: string): string {
  return `corpgrid ${nodeId}`.slice(0, 63);
}

/**
 * The timeout for this store's statements in ms, for `openOrm`. It leaves time to retry an unanswered renewal before the lease is overdue.
 */
export const CLUSTER_TIMEOUT_MS = 2_000;

/**
 * A frozen or vanished process keeps its connections, and its open transaction would lock partitions for ever. A node that has started a
 * new incarnation meanwhile keeps its connections.
 */
async function endConnections(db: Kysely<unknown>, nodes: readonly string[]): Promise<void> {
  await sql`
    select pg_terminate_backend(pid)
    from unnest(${[...nodes]}::text[], ${nodes.map(connectionName)}::text[]) as dead (id, name)
      join pg_stat_activity on application_name = dead.name
    where not exists (select 1 from cluster_nodes n where n.id = dead.id and n.status <> 'gone' and n.lease_until > clock_timestamp())
  `.execute(db);
}

/** The cluster store in PostgreSQL, in the tables `cluster_nodes` and `partitions`. Every method is one short transaction. */
export function createPostgresClusterStore(db: Kysely<unknown>): ClusterStore {
  return {
    async join({ id, address, host, publicKey, weight, reach }, ttlMs) {
      return db.transaction().execute(async (tx) => {
        const isOver = sql`((address = ${address} and host = ${host}) or lease_until < now() - interval '1 hour')`;
        // Every joining node locks these rows, including its own, in id order, to avoid a deadlock.
        await sql`select id from cluster_nodes where id = ${id} or ${isOver} order by id for update`.execute(tx);
        await sql`delete from cluster_nodes where id <> ${id} and ${isOver}`.execute(tx);
        const { rows } = await sql<{ incarnation: number; othersLapsed: boolean }>`
          insert into cluster_nodes as n (id, incarnation, address, host, public_key, weight, status, reach, lease_until)
          values (${id}, 1, ${address}, ${host}, ${publicKey}, ${weight}, ${statusWith(reach)},
            ${JSON.stringify(reach)}::jsonb, clock_timestamp() + ${ttlMs}::int * interval '1 ms')
          on conflict (id) do update set incarnation = n.incarnation + 1, address = excluded.address, host = excluded.host,
            public_key = excluded.public_key, weight = excluded.weight, status = excluded.status, reach = excluded.reach,
            lease_until = excluded.lease_until
          returning incarnation, exists (
            select 1 from partitions p join cluster_nodes o on o.id = p.coordinator and o.incarnation = p.incarnation
            where o.id <> ${id} and o.status <> 'gone' and o.lease_until <= clock_timestamp()
          ) as "othersLapsed"
        `.execute(tx);
        const [row] = rows;
        if (!row) throw new Error(`node ${id} could not join`);
        return { id, ...row };
      });
    },
    async renew({ id, incarnation }, ttlMs) {
      const { numAffectedRows } = await sql`
        update cluster_nodes set lease_until = clock_timestamp() + ${ttlMs}::int * interval '1 ms'
        where id = ${id} and incarnation = ${incarnation} and status <> 'gone'
      `.execute(db);
      return numAffectedRows === 1n;
    },
    async report({ id, incarnation }, reach) {
      await sql`
        update cluster_nodes set status = ${statusWith(reach)}, reach = ${JSON.stringify(reach)}::jsonb
        where id = ${id} and incarnation = ${incarnation} and status <> 'gone'
      `.execute(db);
    },
    async drain({ id, incarnation }) {
      await sql`
        update cluster_nodes set status = 'draining' where id = ${id} and incarnation = ${incarnation} and status = 'up'
      `.execute(db);
    },
    async leave({ id, incarnation }) {
      await sql`update cluster_nodes set status = 'gone' where id = ${id} and incarnation = ${incarnation}`.execute(db);
    },
    async expire({ id, incarnation }, renewal) {
      const named = renewal ?? null;
      const { numAffectedRows } = await sql`
        update cluster_nodes set status = 'gone'
        where id = ${id} and incarnation = ${incarnation} and status <> 'gone'
          and (${named}::timestamptz is null or lease_until = ${named}::timestamptz)
      `.execute(db);
      await endConnections(db, [id]);
      return numAffectedRows === 1n;
    },
    async nodes() {
      const { rows } = await sql<NodeRow>`
        select id, incarnation, address, host, public_key as "publicKey", weight, status, reach, lease_until::text as renewal
        from cluster_nodes where status <> 'gone' and reach is not null and lease_until > clock_timestamp() order by id
      `.execute(db);
      return rows;
    },
    async partitions() {
      const { rows } = await sql<{ id: number; epoch: number; coordinator: string | null; incarnation: number | null }>`
        select id, epoch, coordinator, incarnation from partitions order by id
      `.execute(db);
      return rows.map(({ id, epoch, coordinator, incarnation }): PartitionRow => {
        const owner = coordinator === null || incarnation === null ? null : { id: coordinator, incarnation };
        return { id, epoch, owner };
      });
    },
    async takeOver({ id, incarnation }, partitions, seen) {
      if (partitions.length === 0) return new Map();
      const { rows: dead } = await sql<{ id: string }>`
        select distinct coordinator as id from partitions p where id = any(${[...partitions]}::int[]) and coordinator <> ${id}
          and not exists (select 1 from cluster_nodes where id = p.coordinator and status <> 'gone' and lease_until > clock_timestamp())
      `.execute(db);
      if (dead.length > 0)
        await endConnections(
          db,
          dead.map((owner) => owner.id),
        );
      const isAlive = sql`exists (
        select 1 from cluster_nodes me
        where me.id = ${id} and me.incarnation = ${incarnation} and me.status <> 'gone' and me.lease_until > clock_timestamp()
      )`;
      return db.transaction().execute(async (tx) => {
        // Lock the rows in id order to avoid deadlocks. The next statement then sees what was committed while this one waited.
        await sql`select id from partitions where id = any(${[...partitions]}::int[]) order by id for update`.execute(tx);
        // A renewal that committed first keeps its node's partitions; a later one finds the incarnation ended.
        await sql`
          with lapsed as (
            select id from cluster_nodes n
            where status <> 'gone' and lease_until <= clock_timestamp()
              and exists (
                select 1 from partitions p
                where p.id = any(${[...partitions]}::int[]) and p.coordinator = n.id and p.incarnation = n.incarnation
              )
              and ${isAlive}
            order by id for no key update
          )
          update cluster_nodes n set status = 'gone' from lapsed where n.id = lapsed.id
        `.execute(tx);
        const { rows } = await sql<{ id: number; epoch: number }>`
          update partitions p set coordinator = ${id}, incarnation = ${incarnation},
            epoch = greatest(p.epoch + 1, floor(extract(epoch from clock_timestamp()) * 1000)::bigint, wanted.seen + 1)
          from unnest(${[...partitions]}::int[], ${partitions.map((p) => seen?.get(p) ?? 0)}::bigint[]) as wanted (id, seen)
          where p.id = wanted.id
            and not exists (select 1 from cluster_nodes n where n.id = p.coordinator and n.incarnation = p.incarnation and n.status <> 'gone')
            and ${isAlive}
          returning p.id, p.epoch
        `.execute(tx);
        return new Map(rows.map((row) => [row.id, row.epoch]));
      });
    },
    async release({ id, incarnation }, epochs) {
      const held = [...epochs].sort(([a], [b]) => a - b);
      if (held.length === 0) return;
      await db.transaction().execute(async (tx) => {
        await sql`select id from partitions where id = any(${held.map(([p]) => p)}::int[]) order by id for update`.execute(tx);
        await sql`
          update partitions p set coordinator = null, incarnation = null
          from unnest(${held.map(([p]) => p)}::int[], ${held.map(([, e]) => e)}::bigint[]) as held (id, epoch)
          where p.id = held.id and p.epoch = held.epoch and p.coordinator = ${id} and p.incarnation = ${incarnation}
        `.execute(tx);
      });
    },
  };
}
