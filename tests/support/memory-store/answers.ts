import { applyUpdate, newReputation } from '#store/rules/reputation-rules.ts';
import { storableText } from '#store/rules/storable-text.ts';
import type { ReputationRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';
import type { Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

export function answerMethods(connection: Connection, tables: Tables): Pick<Store, 'recordAnswers' | 'findAnswer' | 'recordFinding'> {
  return {
    recordAnswers: (answers) =>
      connection.transaction('recordAnswers', async (tx) => {
        await tx.statement();
        const rows = [...answers].sort((a, b) => (a.id < b.id ? -1 : 1));
        for (const { id } of rows) await tx.lock('answer', [id], 'update');
        for (const row of rows)
          if (!tables.answers.has(row.id)) tx.put(tables.answers, row.id, { ...row, modelName: storableText(row.modelName) });
      }),
    findAnswer: (id) => connection.read('findAnswer', () => tables.answers.get(id) ?? null),
    recordFinding: ({ answer, finding, reputationUpdates: { app, updates }, at }) =>
      connection.transaction('recordFinding', async (tx) => {
        await tx.statement();
        const devices = [...new Set(updates.map(({ device }) => device))].sort();
        const names = devices.map((device) => `${app} ${device}`);
        if (names.length > 0) await tx.lock('reputation', names, 'no key update');
        const reputations: ReputationRow[] = [];
        for (const device of devices) {
          const name = `${app} ${device}`;
          const known = tables.reputations.get(name);
          const reputation = known === undefined ? newReputation(device, app, at) : { ...known };
          for (const update of updates) if (update.device === device) applyUpdate(reputation, update, at);
          if (known === undefined) tx.put(tables.reputations, name, reputation);
          else tx.set(known, reputation);
          reputations.push({ ...reputation });
        }
        if (finding === null) return reputations;
        await tx.statement();
        await tx.lock('answer', [answer], 'update');
        const row = tables.answers.get(answer);
        if (row !== undefined) tx.put(tables.answers, answer, { ...row, finding });
        return reputations;
      }),
  };
}
