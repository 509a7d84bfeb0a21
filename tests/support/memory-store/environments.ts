import type { EnvironmentMethods, EnvironmentRow } from '#store/environments.ts';
import { isIn } from './retention.ts';
import type { Tables } from './tables.ts';
import type { Connection, Transaction } from './transaction.ts';

export function environmentMethods(connection: Connection, tables: Tables): EnvironmentMethods {
  const { environments } = tables;

  function change<T>(method: string, id: string, work: (tx: Transaction, row: EnvironmentRow | undefined) => T): Promise<T> {
    return connection.transaction(method, async (tx) => {
      await tx.statement();
      await tx.lock('environment', [id], 'update');
      return work(tx, environments.get(id));
    });
  }

  return {
    claimEnvironment: (environment, at) =>
      change(
        'claimEnvironment',
        environment.id,
        (tx, known = { ...environment, built: null, builder: null, createdAt: at, usedAt: at }) => {
          const row = { ...known, usedAt: Math.max(known.usedAt, at) };
          tx.put(environments, row.id, row);
          return row;
        },
      ),
    completeEnvironment: (id, build, built, builder) =>
      change('completeEnvironment', id, (tx, row) => {
        if (row?.build === build) tx.put(environments, id, { ...row, built: structuredClone(built), builder });
      }),
    findEnvironment: (id) => connection.read('findEnvironment', () => environments.get(id) ?? null),
    listEnvironments: (tenant) =>
      connection.read('listEnvironments', () =>
        [...environments.values()]
          .filter((row) => tenant === null || row.tenant === tenant)
          .sort((a, b) => b.usedAt - a.usedAt || (a.id < b.id ? -1 : 1)),
      ),
    deleteEnvironment: (id, build) =>
      change('deleteEnvironment', id, (tx, row) => {
        if (row?.build === build) tx.remove(environments, id);
      }),
    pruneEnvironments: (before, dryRun, scope, kept = []) =>
      connection.transaction('pruneEnvironments', async (tx) => {
        await tx.statement();
        const unused = [...environments.values()].filter(
          ({ id, usedAt, tenant }) => usedAt < before && !kept.includes(id) && isIn(scope, tenant),
        );
        if (!dryRun) for (const { id } of unused) tx.remove(environments, id);
        return unused.length;
      }),
  };
}
