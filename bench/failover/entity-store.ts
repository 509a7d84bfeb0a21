import { sql, type Kysely } from 'kysely';

import type { EntityStore } from '#runtime/cluster/cluster-store.ts';

/** The table of the benchmark's counters. The write is a function, so that the server plans it once per connection. */
export const ENTITY_SCHEMA = `
  create table cluster_entities (
    kind text not null, id text not null, partition smallint not null, epoch bigint not null, version bigint not null, state bytea,
    primary key (kind, id)
  ) with (fillfactor = 70);
  create function cluster_write(of_kind text, of_id text, at_epoch bigint, at_version bigint, new_state bytea) returns boolean
  language plpgsql as $$ begin
    update cluster_entities set version = version + 1, state = new_state
      where kind = of_kind and id = of_id and epoch = at_epoch and version = at_version;
    return found;
  end $$;`;

/** Entities in `cluster_entities`. The epoch is in the row, so fencing a write adds only a condition. */
export function createPostgresEntityStore(db: Kysely<unknown>): EntityStore {
  return {
    async claim({ kind, id, partition }, epoch) {
      const { rows } = await sql<{ version: number; state: Uint8Array | null }>`
        insert into cluster_entities as e (kind, id, partition, epoch, version) values (${kind}, ${id}, ${partition}, ${epoch}, 0)
        on conflict (kind, id) do update set epoch = excluded.epoch where e.epoch <= excluded.epoch
        returning version, state
      `.execute(db);
      const [row] = rows;
      return row === undefined ? null : { version: row.version, state: row.state && new Uint8Array(row.state) };
    },
    async write({ kind, id }, { epoch, version }, state) {
      const { rows } = await sql<{ written: boolean }>`
        select cluster_write(${kind}, ${id}, ${epoch}, ${version}, ${Buffer.from(state)}) as written
      `.execute(db);
      return rows[0]?.written === true;
    },
  };
}
