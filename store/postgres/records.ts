import { sql } from 'kysely';

import { storableText } from '../rules/storable-text.ts';
import type { Store } from '../store.ts';
import type { Database } from './transaction.ts';

export function modelRecordMethods(
  db: Database,
): Pick<Store, 'recordModels' | 'modelsFirstSeen' | 'firstOfferedModels' | 'forgetNamesakes'> {
  return {
    /** Rows are sorted so that concurrent callers with the same files cannot deadlock. */
    async recordModels(models, at) {
      const files = [...new Map(models.map((model) => [`${model.sha256} ${model.name}`, model])).entries()];
      const rows = files.sort(([a], [b]) => (a < b ? -1 : 1)).map(([, model]) => model);
      await sql`
        insert into models (name, sha256, size, context_size, first_seen_at)
        select *, ${at}::bigint from unnest(
          ${rows.map((m) => storableText(m.name))}::text[],
          ${rows.map((m) => m.sha256)}::text[],
          ${rows.map((m) => m.size)}::bigint[],
          ${rows.map((m) => m.contextSize)}::int[]
        )
        on conflict (name, sha256) do update set size = excluded.size, context_size = excluded.context_size,
          first_seen_at = coalesce(models.first_seen_at, excluded.first_seen_at)
      `.execute(db);
    },
    async modelsFirstSeen(models) {
      const { rows } = await sql<{ at: string | null }>`
        select m.first_seen_at as at
        from unnest(${models.map((m) => storableText(m.name))}::text[], ${models.map((m) => m.sha256)}::text[])
          with ordinality as asked (name, sha256, n)
        left join models m on m.name = asked.name and m.sha256 = asked.sha256
        order by asked.n
      `.execute(db);
      return rows.map(({ at }) => Number(at ?? 0));
    },
    async forgetNamesakes({ name, sha256 }) {
      await sql`delete from models where name = ${storableText(name)} and sha256 <> ${sha256}`.execute(db);
    },
    async firstOfferedModels() {
      const { rows } = await sql<{ name: string; sha256: string }>`
        select distinct on (name) name, sha256 from models
        order by name, first_seen_at nulls first, sha256 collate "C"
      `.execute(db);
      return new Map(rows.map(({ name, sha256 }) => [name, sha256]));
    },
  };
}
