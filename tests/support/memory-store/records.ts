import type { Store } from '#store/store.ts';
import type { Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

export function recordMethods(
  connection: Connection,
  tables: Tables,
): Pick<Store, 'recordModels' | 'firstOfferedModels' | 'forgetNamesakes'> {
  return {
    firstOfferedModels: () =>
      connection.read('firstOfferedModels', () => {
        const seenAt = (key: string): number => tables.modelsFirstSeen.get(key) ?? 0;
        const lastFirst = [...tables.models].sort(([a], [b]) => seenAt(b) - seenAt(a) || (a < b ? 1 : -1));
        return new Map(lastFirst.map(([, { name, sha256 }]) => [name, sha256]));
      }),
    forgetNamesakes: ({ name, sha256 }) =>
      connection.transaction('forgetNamesakes', async (tx) => {
        await tx.statement();
        const others = [...tables.models].filter(([, one]) => one.name === name && one.sha256 !== sha256);
        for (const [key] of others) {
          await tx.lock('model', [key], 'update');
          tx.remove(tables.models, key);
          tx.remove(tables.modelsFirstSeen, key);
        }
      }),
    recordModels: (models, at) =>
      connection.transaction('recordModels', async (tx) => {
        await tx.statement();
        const files = new Map(models.map((model) => [`${model.sha256} ${model.name}`, model]));
        for (const name of [...files.keys()].sort()) await tx.lock('model', [name], 'update');
        for (const [name, model] of files) {
          tx.put(tables.models, name, { ...model });
          if (!tables.modelsFirstSeen.has(name)) tx.put(tables.modelsFirstSeen, name, at);
        }
      }),
  };
}
