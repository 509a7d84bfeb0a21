import type { MikroORM } from '@mikro-orm/postgresql';

import type { Host } from '#runtime/actor/host.ts';

import type { DatabaseLog } from './database-log.ts';

export interface ProgressOptions {
  readonly log: DatabaseLog;
  readonly host: Host;
}

/** Most starts have nothing to do, and most steps take no time. */
const FIRST_MS = 3_000;
const AGAIN_MS = 15_000;

/**
 * Says how far the migrations are for as long as they take: in a large grid that is minutes, and whoever saw nothing would end them. As a
 * warning, because people see nothing less unless they ask for it.
 */
export function tellProgress({ migrator }: MikroORM, { log, host }: ProgressOptions) {
  let waits = false;
  let steps = 0;
  let step = 0;
  let migration = '';
  let timer = host.scheduler.after(FIRST_MS, tell);

  function tell(): void {
    if (waits) log.warn({}, 'Waiting for another CorpGrid process to migrate the database.');
    if (step > 0) {
      const goesOn = `Migrating the database: step ${step} of ${steps} is running.`;
      log.warn({ migration }, `${goesOn} It is safe to stop: the next start repeats all steps.`);
    }
    // Else the server is only slow to answer.
    timer = host.scheduler.after(waits || step > 0 ? AGAIN_MS : FIRST_MS, tell);
  }

  function onMigrating({ name }: { readonly name: string }): void {
    step += 1;
    migration = name;
  }

  migrator.on('migrating', onMigrating);
  return {
    /** Somebody else migrates. */
    wait(): void {
      waits = true;
    },
    /** Nobody else migrates any more, and so many steps are to be done. */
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
