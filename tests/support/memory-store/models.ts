import { isDeepStrictEqual } from 'node:util';

import type { ModelSettingsRow, StoredModelMethods } from '#store/stored-models.ts';
import type { Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

export function modelMethods(connection: Connection, tables: Tables): StoredModelMethods {
  const allSettings = (): ModelSettingsRow[] => [...tables.modelSettings.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
  return {
    storeModel: (model) =>
      connection.transaction('storeModel', async (tx) => {
        await tx.statement();
        await tx.lock('storedModel', [model.name], 'update');
        if (tables.modelServers.has(model.name)) return false;
        const known = tables.storedModels.get(model.name);
        if (known !== undefined && !isDeepStrictEqual([known.sha256, known.adapter], [model.sha256, model.adapter])) return false;
        tx.put(
          tables.storedModels,
          model.name,
          known === undefined
            ? { ...model }
            : {
                ...known,
                ...(model.projector && { projector: model.projector }),
                source: model.source,
                contextSize: model.contextSize,
                trial: undefined,
              },
        );
        return true;
      }),
    listStoredModels: () =>
      connection.read('listStoredModels', () => [...tables.storedModels.values()].sort((a, b) => (a.name < b.name ? -1 : 1))),
    updateStoredModel: ({ name, sha256 }, change) =>
      connection.transaction('updateStoredModel', async (tx) => {
        await tx.statement();
        await tx.lock('storedModel', [name], 'update');
        const known = tables.storedModels.get(name);
        if (known?.sha256 !== sha256) return null;
        const row = { ...known, ...change };
        tx.put(tables.storedModels, name, row);
        return row;
      }),
    listModelServers: () =>
      connection.read('listModelServers', () => [...tables.modelServers.values()].sort((a, b) => (a.order.model < b.order.model ? -1 : 1))),
    saveModelServer: (server) =>
      connection.transaction('saveModelServer', async (tx) => {
        await tx.statement();
        await tx.lock('storedModel', [server.order.model], 'update');
        if (tables.storedModels.has(server.order.model)) return false;
        tx.put(tables.modelServers, server.order.model, server);
        return true;
      }),
    saveServerTraits: (sha256, traits) =>
      connection.transaction('saveServerTraits', async (tx) => {
        await tx.statement();
        const server = [...tables.modelServers.values()].find(({ order }) => order.sha256 === sha256);
        if (server !== undefined) tx.put(tables.modelServers, server.order.model, { ...server, ...(traits && { traits }) });
      }),
    removeModelServer: (name) =>
      connection.transaction('removeModelServer', async (tx) => {
        await tx.statement();
        await tx.lock('storedModel', [name], 'update');
        if (!tables.modelServers.has(name)) return false;
        tx.remove(tables.modelServers, name);
        tx.remove(tables.modelSettings, name);
        return true;
      }),
    listModelSettings: () => connection.read('listModelSettings', allSettings),
    changeModelSettings: (name, change) =>
      connection.transaction('changeModelSettings', async (tx) => {
        await tx.statement();
        await tx.lock('modelSettings', ['table'], 'update');
        const settings = change(allSettings());
        tx.put(tables.modelSettings, name, { name, settings });
        return settings;
      }),
    removeStoredModel: (name) =>
      connection.transaction('removeStoredModel', async (tx) => {
        await tx.statement();
        await tx.lock('storedModel', [name], 'update');
        const known = tables.storedModels.get(name) ?? null;
        if (known === null) return null;
        tx.remove(tables.storedModels, name);
        tx.remove(tables.modelSettings, name);
        return known;
      }),
  };
}
