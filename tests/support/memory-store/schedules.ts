import type { ScheduleMethods } from '#store/schedules/schedules.ts';
import { insertNotices } from './notices.ts';
import type { Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

const keyOf = (tenant: string, name: string): string => `${tenant}\0${name}`;

export function scheduleMethods(connection: Connection, tables: Tables): ScheduleMethods {
  const { schedules } = tables;

  function hasEnded(keyId: string, at: number): boolean {
    const key = [...tables.apiKeys.values()].find(({ id }) => id === keyId);
    return key !== undefined && (key.revokedAt !== null || (key.expiresAt ?? Infinity) <= at);
  }

  return {
    saveSchedule: (row, { steps, notice }) =>
      connection.transaction('saveSchedule', async (tx) => {
        const { tenant, name } = row;
        await tx.statement();
        await tx.lock('schedule', [keyOf(tenant, name)], 'update');
        const stored = schedules.get(keyOf(tenant, name));
        if ((stored?.row.revision ?? 0) !== row.revision - 1 || (stored?.row.id ?? row.id) !== row.id) return false;
        tx.put(schedules, keyOf(tenant, name), { row, steps: steps ?? stored?.steps ?? [] });
        if (notice) insertNotices(tx, tables, { ...notice, tenant, name }, row.targets);
        return true;
      }),
    listSchedules: ({ tenant, dueAt }) =>
      connection.read('listSchedules', () =>
        [...schedules]
          .sort(([a], [b]) => (a < b ? -1 : 1))
          .map(([, { row }]) => row)
          .filter((row) => row.tenant === (tenant ?? row.tenant))
          .filter(
            ({ state, nextAt, key, needsTrim }) =>
              dueAt === undefined ||
              (state !== 'stopped' && (state === 'starting' || needsTrim === true || nextAt <= dueAt || hasEnded(key.id, dueAt))),
          ),
      ),
    scheduleSteps: ({ id, revision }) =>
      connection.read(
        'scheduleSteps',
        () => [...schedules.values()].find(({ row }) => row.id === id && row.revision === revision)?.steps ?? null,
      ),
    deleteSchedule: (tenant, name) =>
      connection.transaction('deleteSchedule', async (tx) => {
        await tx.statement();
        await tx.lock('schedule', [keyOf(tenant, name)], 'update');
        const stored = schedules.get(keyOf(tenant, name));
        if (stored === undefined) return false;
        tx.remove(schedules, keyOf(tenant, name));
        return true;
      }),
  };
}
