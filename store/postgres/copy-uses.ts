import { sql } from 'kysely';

import type { ObjectRef } from '#contract/primitives.ts';
import { totalSize } from '#runtime/chunks/object-batch.ts';

import type { CopyUseMethods, CopyUseRow } from '../legacy/copy-uses.ts';
import { ADVISORY_LOCKS } from './advisory-locks.ts';
import { type Database, inTransaction } from './transaction.ts';

export function copyUseMethods(db: Database): CopyUseMethods {
  return {
    recordCopyUse: ({ tenant, original, holder, copy, usedAt }, forgetBefore, limit) =>
      inTransaction(db, async (tx) => {
        if (limit !== undefined) {
          await sql`select pg_advisory_xact_lock(${ADVISORY_LOCKS.copies}::int, hashtext(${tenant}))`.execute(tx);
          const { rows } = await sql<ObjectRef>`
            select distinct sha256, size from copy_uses where tenant = ${tenant} and sha256 <> all(${[...limit.ignored, copy.sha256]}::text[])
          `.execute(tx);
          if (totalSize([...rows, copy]) > limit.bytes) return false;
        }
        // The sweep takes the same lock, so no row outlives its object.
        await sql`
          insert into copy_uses (sha256, tenant, original, holder, size, used_at)
          select sha256, ${tenant}, ${original}, ${holder}, ${copy.size}::bigint, ${usedAt}::bigint
          from objects where sha256 = ${copy.sha256} for update
          on conflict (sha256, tenant, original, holder) do update set used_at = greatest(copy_uses.used_at, excluded.used_at)
        `.execute(tx);
        await sql`delete from copy_uses where sha256 = ${copy.sha256} and used_at < ${forgetBefore}`.execute(tx);
        return true;
      }),
    async copyTenants(sha256) {
      const { rows } = await sql<{ tenant: string }>`select distinct tenant from copy_uses where sha256 = ${sha256}`.execute(db);
      return rows.map(({ tenant }) => tenant);
    },
    async copyUses(tenant, original) {
      const { rows } = await sql<Omit<CopyUseRow, 'copy'> & ObjectRef>`
        select sha256, tenant, original, holder, size, used_at as "usedAt" from copy_uses
        where tenant = ${tenant} ${original === undefined ? sql`` : sql`and original = ${original}`} order by used_at desc
      `.execute(db);
      return rows.map(({ sha256, size, ...use }) => ({ ...use, copy: { sha256, size } }));
    },
  };
}
