import type { CopyUseMethods } from '#store/legacy/copy-uses.ts';

import type { Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

export function copyUseMethods(connection: Connection, tables: Tables): CopyUseMethods {
  return {
    recordCopyUse: (row, forgetBefore, limit) =>
      connection.transaction('recordCopyUse', async (tx) => {
        const { sha256 } = row.copy;
        await tx.statement();
        if (limit !== undefined) {
          await tx.lock('copies', [row.tenant], 'update');
          const counted = [...tables.copyUses.values()]
            .flat()
            .filter((use) => use.tenant === row.tenant && !limit.ignored.includes(use.copy.sha256));
          const sizes = new Map([...counted, row].map(({ copy }) => [copy.sha256, copy.size]));
          if ([...sizes.values()].reduce((sum, size) => sum + size) > limit.bytes) return false;
        }
        await tx.lock('object', [sha256], 'update');
        if (!tables.objects.has(sha256)) return true;
        const uses = tables.copyUses.get(sha256) ?? [];
        const known = uses.find((use) => use.tenant === row.tenant && use.original === row.original && use.holder === row.holder);
        const others = uses.filter((use) => use !== known && use.usedAt >= forgetBefore);
        tx.put(tables.copyUses, sha256, [...others, { ...row, usedAt: Math.max(row.usedAt, known?.usedAt ?? 0) }]);
        return true;
      }),
    copyTenants: (sha256) => connection.read('copyTenants', () => [...new Set(tables.copyUses.get(sha256)?.map(({ tenant }) => tenant))]),
    copyUses: (tenant, original) =>
      connection.read('copyUses', () =>
        [...tables.copyUses.values()]
          .flat()
          .filter((use) => use.tenant === tenant && (original === undefined || use.original === original))
          .sort((a, b) => b.usedAt - a.usedAt),
      ),
  };
}
