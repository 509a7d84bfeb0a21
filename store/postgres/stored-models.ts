import type { MikroORM } from '@mikro-orm/postgresql';
import { sql } from 'kysely';

import type { GgufHeader } from '#contract/gguf/gguf-header.ts';

import { ModelSetting, StoredModel } from '../entities/serving.ts';
import type { StoredModelRow, StoredModelMethods } from '../stored-models.ts';
import type { Database } from './transaction.ts';

/** The first row of a name wins. A later call returns whether it names the same files. */
export async function storeModel(db: Database, m: StoredModelRow): Promise<boolean> {
  const { rows } = await sql`
    insert into stored_models (name, sha256, size, chunks, header, adapter, projector, context_size, source, created_at)
    values (
      ${m.name}, ${m.sha256}, ${m.size}, ${m.chunks}, ${JSON.stringify(m.header)}::jsonb,
      ${m.adapter && JSON.stringify(m.adapter)}::jsonb, ${m.projector ? JSON.stringify(m.projector) : null}::jsonb,
      ${m.contextSize}, ${m.source}, ${m.createdAt}
    )
    on conflict (name) do update set
      projector = coalesce(excluded.projector, stored_models.projector), source = excluded.source, context_size = excluded.context_size
    where stored_models.sha256 = excluded.sha256 and stored_models.adapter is not distinct from excluded.adapter
    returning name
  `.execute(db);
  return rows.length === 1;
}

export async function listStoredModels(orm: MikroORM): Promise<readonly StoredModelRow[]> {
  const rows = await orm.em.fork().find(StoredModel, {}, { orderBy: { name: 'asc' } });
  return rows.map(rowOf);
}

export async function updateStoredModel(
  orm: MikroORM,
  ...[{ name, sha256 }, change]: Parameters<StoredModelMethods['updateStoredModel']>
): Promise<StoredModelRow | null> {
  const em = orm.em.fork();
  await em.nativeUpdate(StoredModel, { name, sha256 }, change);
  const found = await em.findOne(StoredModel, { name, sha256 });
  return found && rowOf(found);
}

export async function removeStoredModel(orm: MikroORM, name: string): Promise<StoredModelRow | null> {
  const em = orm.em.fork();
  const found = await em.findOne(StoredModel, { name });
  if (found === null) return null;
  const row = rowOf(found);
  // First, so that a failure between the two statements leaves no settings for a later model of this name.
  await em.nativeDelete(ModelSetting, { name });
  return (await em.nativeDelete(StoredModel, { name })) === 1 ? row : null;
}

function rowOf({
  name,
  sha256,
  size,
  chunks,
  header,
  adapter,
  projector,
  rangeTable,
  contextSize,
  source,
  createdAt,
}: Record<keyof StoredModelRow, unknown>): StoredModelRow {
  return {
    name,
    sha256,
    size,
    chunks,
    header: header as GgufHeader,
    adapter,
    ...(projector == null ? {} : { projector }),
    ...(rangeTable == null ? {} : { rangeTable }),
    contextSize,
    source,
    createdAt,
  } as StoredModelRow;
}
