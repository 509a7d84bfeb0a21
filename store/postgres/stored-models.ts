import type { MikroORM } from '@mikro-orm/postgresql';
import { sql } from 'kysely';

import { ModelSetting, StoredModel } from '../entities/serving.ts';
import type { ModelSettingsRow, StoredModelMethods, StoredModelRow, ModelServerRow } from '../stored-models.ts';
import { type Database, inTransaction, type Queryable } from './transaction.ts';

export function storedModelMethods(db: Database, orm: MikroORM): StoredModelMethods {
  return {
    /** The first row of a name wins. A later call returns whether it names the same files. */
    async storeModel(m) {
      const { rows } = await sql`
        insert into stored_models (name, sha256, size, chunks, header, adapter, projector, context_size, source, created_at)
        select
          ${m.name}, ${m.sha256}, ${m.size}, ${m.chunks}, ${JSON.stringify(m.header)}::jsonb,
          ${m.adapter && JSON.stringify(m.adapter)}::jsonb, ${m.projector ? JSON.stringify(m.projector) : null}::jsonb,
          ${m.contextSize}, ${m.source}, ${m.createdAt}
        where not exists (select from model_servers where name = ${m.name})
        on conflict (name) do update set
          projector = coalesce(excluded.projector, stored_models.projector), source = excluded.source, context_size = excluded.context_size,
          trial = null
        where stored_models.sha256 = excluded.sha256 and stored_models.adapter is not distinct from excluded.adapter
        returning name
      `.execute(db);
      return rows.length === 1;
    },
    async listStoredModels() {
      const rows = await orm.em.fork().find(StoredModel, {}, { orderBy: { name: 'asc' } });
      return rows.map(rowOf);
    },
    async updateStoredModel({ name, sha256 }, change) {
      const em = orm.em.fork();
      await em.nativeUpdate(StoredModel, { name, sha256 }, change);
      const found = await em.findOne(StoredModel, { name, sha256 });
      return found && rowOf(found);
    },
    async removeStoredModel(name) {
      const em = orm.em.fork();
      const found = await em.findOne(StoredModel, { name });
      if (found === null) return null;
      const row = rowOf(found);
      // The settings are deleted first, so that a failure between the two statements leaves no settings for a later model of this name.
      await em.nativeDelete(ModelSetting, { name });
      return (await em.nativeDelete(StoredModel, { name })) === 1 ? row : null;
    },
    async listModelServers() {
      const { rows } = await sql<{ server: ModelServerRow }>`select server from model_servers order by name`.execute(db);
      return rows.map(({ server }) => server);
    },
    async saveModelServer(server) {
      const name = server.order.model;
      const { rows } = await sql`
        insert into model_servers (name, server) select ${name}, ${JSON.stringify(server)}::jsonb
        where not exists (select from stored_models where name = ${name})
        on conflict (name) do update set server = excluded.server returning name
      `.execute(db);
      return rows.length === 1;
    },
    async saveServerTraits(sha256, traits) {
      await sql`
        update model_servers set server = server || ${JSON.stringify({ traits })}::jsonb where server -> 'order' ->> 'sha256' = ${sha256}
      `.execute(db);
    },
    async removeModelServer(name) {
      const { rows } = await sql`
        with removed as (delete from model_servers where name = ${name} returning name),
          unset as (delete from model_settings where name in (select name from removed))
        select name from removed
      `.execute(db);
      return rows.length === 1;
    },
    listModelSettings: () => listModelSettings(db),
    changeModelSettings(name, change) {
      return inTransaction(db, async (tx) => {
        // An alias must be unique over all rows, so writers take turns. Readers are not blocked.
        await sql`lock table model_settings in share row exclusive mode`.execute(tx);
        const settings = change(await listModelSettings(tx));
        await sql`
          insert into model_settings (name, settings) values (${name}, ${JSON.stringify(settings)}::jsonb)
          on conflict (name) do update set settings = excluded.settings
        `.execute(tx);
        return settings;
      });
    },
  };
}

function rowOf({ projector, rangeTable, trial, ...row }: Record<keyof StoredModelRow, unknown>): StoredModelRow {
  return {
    ...row,
    ...(projector != null && { projector }),
    ...(rangeTable != null && { rangeTable }),
    ...(trial != null && { trial }),
  } as StoredModelRow;
}

async function listModelSettings(db: Queryable): Promise<readonly ModelSettingsRow[]> {
  const { rows } = await sql<ModelSettingsRow>`select name, settings from model_settings order by name`.execute(db);
  return rows;
}
