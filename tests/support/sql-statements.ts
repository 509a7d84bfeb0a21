import { readFileSync } from 'node:fs';
import path from 'node:path';

import { clusterFolder } from '#runtime/database/embedded/cluster-folder.ts';
import { runningUrl } from '#runtime/database/embedded/running-url.ts';
import { connectSql } from '#runtime/database/sql-client.ts';

import type { Grid } from './grid.ts';
import { waitUntil } from './wait-until.ts';

const MAX_RUNS = 30;

/**
 * The fewest statements that the grid's PostgreSQL has logged during one run of `work`. The coordinator's timers add statements of their
 * own, so `work` is repeated until it needs at most `expected`.
 */
export async function fewestStatements(grid: Grid, work: () => Promise<unknown>, expected: number): Promise<number> {
  const data = path.join(grid.folder, 'data');
  const database = await connectSql((await runningUrl(data)) ?? '', 30_000);
  const logged = (): number => readFileSync(clusterFolder(data).log, 'latin1').match(/ LOG: {2}(statement|execute)/g)?.length ?? 0;
  async function count(run: () => Promise<unknown>): Promise<number> {
    const before = logged();
    await run();
    return logged() - before;
  }
  async function log(which: 'all' | 'none'): Promise<void> {
    await database.query(`alter system set log_statement = '${which}'`);
    await database.query('select pg_reload_conf()');
    await waitUntil(`PostgreSQL logs ${which}`, async () => (await count(() => database.query('select 1'))) > 0 === (which === 'all'));
  }
  try {
    await log('all');
    let fewest = Infinity;
    for (let runs = 0; runs < MAX_RUNS && fewest > expected; runs++) fewest = Math.min(fewest, await count(work));
    return fewest;
  } finally {
    await log('none');
    await database.close();
  }
}
