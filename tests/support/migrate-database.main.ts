import { openDatabase } from '#runtime/database/open-database.ts';
import { migrate, openOrm } from '#runtime/database/orm.ts';
import { createLog } from '#runtime/observe/log.ts';
import { entities } from '#store/entities.ts';
import { migrations } from '#store/migrations.ts';

/** `node migrate-database.main.ts FOLDER` creates an embedded database that has every table, and no grid. */

const log = createLog('fixture', 'error');
const database = await openDatabase({ dataFolder: process.argv[2] ?? '', log });
const orm = await openOrm({ url: database.url, entities, migrations, log });
await migrate(orm);
await orm.close();
await database.close();
