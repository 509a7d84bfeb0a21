import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { createProgress } from '#bin/terminal/progress.ts';
import { print, printJson } from '#bin/terminal/print.ts';
import { openOrm } from '#runtime/database/orm.ts';
import { GridError } from '#runtime/errors.ts';
import { realHost } from '#runtime/host.ts';
import { loadOrCreateKey } from '#runtime/identity/keys.ts';
import { diskReader } from '#runtime/objects/disk-reader.ts';
import type { ObjectReader } from '#runtime/objects/objects.ts';
import { openS3Objects } from '#runtime/objects/s3-objects.ts';
import { s3SettingsOf } from '#runtime/objects/s3-settings.ts';
import { createLog } from '#runtime/observe/log.ts';
import { exportGrid } from '#store/dump/export-grid.ts';
import { entities } from '#store/entities.ts';
import { migrations } from '#store/migrations.ts';

import type { DbOptions } from './db-options.ts';
import { findDatabase } from './find-database.ts';
import { failOnFaults, hasFaults, printFaults } from '../admin/report-faults.ts';

const MIB = 1024 ** 2;

export async function runExport(name: string, options: DbOptions, signal: AbortSignal): Promise<void> {
  const file = path.resolve(name);
  const dataFolder = path.resolve(options.data);
  const keys = path.join(dataFolder, 'keys');
  if (!existsSync(path.join(keys, 'grid.key'))) {
    throw new GridError('NOT_FOUND', `there is no grid in ${dataFolder}`, {
      path: '--data',
      fix: 'name the data folder of its coordinator',
    });
  }
  if (existsSync(file)) throw new GridError('CONFLICT', `${file} already exists`, { fix: 'choose another name' });
  const key = { publicKey: loadOrCreateKey(keys, 'grid').publicKey, pem: await readFile(path.join(keys, 'grid.key'), 'utf8') };
  const log = createLog('export', 'warn');
  const progress = createProgress();
  const ends: (() => Promise<void> | void)[] = [];
  let secrets = 0;
  try {
    const database = await findDatabase(dataFolder, log);
    ends.push(() => database.close());
    const orm = await openOrm({ url: database.url, entities, migrations, log });
    ends.push(() => orm.close(true));
    const { objects, close } = await readObjects(dataFolder);
    ends.push(close);
    const report = await exportGrid({
      orm,
      objects,
      file,
      key,
      withObjects: options.listObjects !== true,
      at: Date.now(),
      onTable(table, rows) {
        if (table === 'secrets') secrets = rows;
        progress.update(`${table}: ${rows} rows`);
      },
      onObjects: (count) => progress.update(`${count} objects`),
      signal,
    });
    progress.end();
    failOnFaults(report);
    if (options.json === true) return printJson({ file, gridKey: key.publicKey, ...report });
    const what = options.listObjects === true ? 'names of' : '';
    print(`${file}: ${report.rows} rows, ${what} ${report.objects} objects (${(report.bytes / MIB).toFixed(1)} MiB)`.replace('  ', ' '));
    print('Keep this file secret: it contains the private key of the grid.');
    if (secrets > 0) print('Secrets stay encrypted in it. Keep their key too: CORPGRID_SECRETS_KEY, or else keys/secrets.key.');
    printFaults(report);
    if (hasFaults(report)) print('These objects are not in the file. An import restores everything else.');
  } finally {
    progress.end();
    for (const end of ends.toReversed()) await end();
  }
}

async function readObjects(dataFolder: string): Promise<{ objects: ObjectReader; close: () => void }> {
  const settings = s3SettingsOf(process.env);
  if (settings === null) return { objects: diskReader(path.join(dataFolder, 'objects')), close: () => {} };
  const objects = await openS3Objects({ settings, clock: realHost().clock });
  return { objects, close: () => objects.close() };
}
