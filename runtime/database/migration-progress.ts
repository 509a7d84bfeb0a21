import type { MikroORM } from '@mikro-orm/postgresql';
import { sql } from 'kysely';

import type { Host } from '#runtime/actor/host.ts';

import type { DatabaseLog } from './database-log.ts';

export interface ProgressOptions {
  readonly log: DatabaseLog;
  readonly host: Host;
}

interface Step {
  readonly migration: string;
  /** Counts from 1 to `count`. */
  readonly number: number;
  readonly count: number;
  /** The id of the PostgreSQL process that runs it. */
  readonly pid: number;
}

/** The delay before the first report. Most starts have no migrations, and most migrations are quick. */
const FIRST_REPORT_MS = 3_000;
const REPORT_INTERVAL_MS = 15_000;
const INDEX_READING_MS = 1_000;

/**
 * Logs the progress of slow migrations. In a large grid they take minutes, and an operator who saw nothing would kill the process. It logs
 * warnings, because lower levels are hidden by default.
 */
export function logProgress(orm: MikroORM, { log, host }: ProgressOptions) {
  let state: Step | 'waiting' | null = null;
  let indexBuild = '';
  let isReading = false;
  let reportTimer = host.scheduler.after(FIRST_REPORT_MS, report);
  let indexTimer = host.scheduler.after(INDEX_READING_MS, readIndexBuild);

  function report(): void {
    if (state === 'waiting') {
      log.warn({}, 'Waiting for another CorpGrid process to migrate the database.');
    } else if (state !== null) {
      const running = `Migrating the database: step ${state.number} of ${state.count} is running${indexBuild}.`;
      log.warn({ migration: state.migration }, `${running} It is safe to stop: the next start continues with this step.`);
    }
    // If no migration has started yet, the server is only slow, so check again soon.
    reportTimer = host.scheduler.after(state === null ? FIRST_REPORT_MS : REPORT_INTERVAL_MS, report);
  }

  /** A report does not wait for this, because a pooler may have no second connection until the step has ended. */
  function readIndexBuild(): void {
    indexTimer = host.scheduler.after(INDEX_READING_MS, readIndexBuild);
    const step = state;
    if (isReading || step === null || step === 'waiting') return;
    isReading = true;
    void indexBuildText(orm, step.pid)
      .catch(() => '')
      .then((text) => {
        isReading = false;
        if (state === step) indexBuild = text;
      });
  }

  return {
    /** Another process holds the migration lock. */
    wait(): void {
      state = 'waiting';
    },
    /** This process has the lock, and runs `step`. Null reports nothing. */
    begin(step: Step | null): void {
      state = step;
      indexBuild = '';
    },
    end(): void {
      reportTimer.cancel();
      indexTimer.cancel();
    },
  };
}

/** Describes the index that a PostgreSQL process is building; empty if there is none. The percentage is that of the current phase. */
async function indexBuildText(orm: MikroORM, pid: number): Promise<string> {
  const { rows } = await sql<{ name: string; phase: string; percent: number | null }>`
    select relid::regclass::text as name, replace(phase, 'building index: ', '') as phase,
      coalesce(100 * tuples_done / nullif(tuples_total, 0), 100 * blocks_done / nullif(blocks_total, 0)) as percent
    from pg_stat_progress_create_index where pid = ${pid}
  `.execute(orm.em.fork().getKysely());
  const [build] = rows;
  if (build === undefined) return '';
  return `, and builds an index of ${build.name} (${build.phase}${build.percent === null ? '' : `: ${build.percent}%`})`;
}
