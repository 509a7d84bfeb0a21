import type { MikroORM } from '@mikro-orm/postgresql';

import type { Host } from '#runtime/actor/host.ts';

import type { DatabaseLog } from './database-log.ts';

export interface ProgressOptions {
  readonly log: DatabaseLog;
  readonly host: Host;
}

/** The delay before the first report. Most starts have no migrations, and most migrations are quick. */
const FIRST_REPORT_MS = 3_000;
const REPORT_INTERVAL_MS = 15_000;

/**
 * Logs the progress of slow migrations. In a large grid they take minutes, and an operator who saw nothing would kill the process. It logs
 * warnings, because lower levels are hidden by default.
 */
export function logProgress({ migrator }: MikroORM, { log, host }: ProgressOptions) {
  let waits = false;
  let steps = 0;
  let step = 0;
  let migration = '';
  let timer = host.scheduler.after(FIRST_REPORT_MS, report);

  function report(): void {
    if (waits) log.warn({}, 'Waiting for another CorpGrid process to migrate the database.');
    if (step > 0) {
      const running = `Migrating the database: step ${step} of ${steps} is running.`;
      log.warn({ migration }, `${running} It is safe to stop: the next start repeats all steps.`);
    }
    // If no migration has started yet, the server is only slow, so check again soon.
    timer = host.scheduler.after(waits || step > 0 ? REPORT_INTERVAL_MS : FIRST_REPORT_MS, report);
  }

  function onMigrating({ name }: { readonly name: string }): void {
    step += 1;
    migration = name;
  }

  migrator.on('migrating', onMigrating);
  return {
    /** Another process holds the migration lock. */
    wait(): void {
      waits = true;
    },
    /** This process has the lock, and `count` migrations are pending. */
    begin(count: number): void {
      waits = false;
      steps = count;
    },
    end(): void {
      timer.cancel();
      migrator.off('migrating', onMigrating);
    },
  };
}
