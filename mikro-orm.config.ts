import { runningUrl } from '#runtime/database/embedded/running-url.ts';
import { openDatabase } from '#runtime/database/open-database.ts';
import { ormConfig } from '#runtime/database/orm.ts';
import { createLog } from '#runtime/observe/log.ts';
import { entities } from '#store/entities.ts';
import { migrations } from '#store/migrations.ts';

/**
 * The configuration of the MikroORM command line (`npx mikro-orm migration:pending`). It uses the database of `DATABASE_URL`, or else the
 * embedded one in `./data`, which is started for the command unless a grid is running there.
 */
const log = createLog('mikro-orm', 'warn');

async function databaseUrl(): Promise<string> {
  const given = process.env['DATABASE_URL'];
  const running = given ?? (await runningUrl('data'));
  if (running !== null) return running;
  const database = await openDatabase({ dataFolder: 'data', log });
  database.unref();
  return database.url;
}

const config = ormConfig({ url: await databaseUrl(), entities, migrations, log });

// The command line needs a default export. `migration:create` writes into the folder of the migrations.
export default { ...config, migrations: { ...config.migrations, path: 'store/migrations' } };
