import { type ClockMethods, MAX_DUE_MS } from '#store/clock/clock-record.ts';
import type { Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

export function clockMethods(connection: Connection, tables: Tables): ClockMethods {
  return {
    clockSkew: async () => 0,
    clockRecord: () => connection.read('clockRecord', () => tables.sweep.clock),
    saveClockRecord: (clock, replaces) =>
      connection.transaction('saveClockRecord', async (tx) => {
        await tx.statement();
        await tx.lock('sweep', [1], 'update');
        if (tables.sweep.clock.checkedAt === replaces) tx.set(tables.sweep, { clock });
      }),
    // Only the sweep's times: tests/integration/database/due-times.test.ts covers the other tables.
    rewindDueTimes: (at) =>
      connection.transaction('rewindDueTimes', async (tx) => {
        await tx.statement();
        await tx.lock('sweep', [1], 'update');
        const rewound = (time: number) => (time > at + MAX_DUE_MS ? at : time);
        tx.set(tables.sweep, { dueAt: rewound(tables.sweep.dueAt), heldUntil: rewound(tables.sweep.heldUntil) });
      }),
  };
}
