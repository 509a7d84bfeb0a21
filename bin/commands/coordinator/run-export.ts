import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { createProgress } from '#bin/terminal/progress.ts';
import { print, printJson } from '#bin/terminal/print.ts';
import { sizeText } from '#contract/data/size-text.ts';
import { openOrm } from '#runtime/database/orm.ts';
import { GridError } from '#runtime/errors.ts';
import { realHost } from '#runtime/host.ts';
import { loadOrCreateKey } from '#runtime/identity/keys.ts';
import { diskReader } from '#runtime/objects/disk-reader.ts';
import type { ObjectReader } from '#runtime/objects/objects.ts';
import { s3SettingsOf } from '#runtime/objects/s3-settings.ts';
import { createLog } from '#runtime/observe/log.ts';
import { backUpGrid } from '#store/dump/back-up-grid.ts';
import { tuneHeapForDump } from '#store/dump/dump-heap.ts';
import { exportGrid, type ExportOptions } from '#store/dump/export-grid.ts';
import { entities } from '#store/entities.ts';
import { migrations } from '#store/migrations.ts';

import { backupFolderOf, secretsKeyAdvice } from './backup-options.ts';
import type { DbOptions } from './db-options.ts';
import { findDatabase } from './find-database.ts';
import { failOnFaults, hasFaults, printFaults } from '../admin/report-faults.ts';

export async function runExport(name: string, options: DbOptions, signal: AbortSignal): Promise<void> {
  const file = path.resolve(name);
  if (existsSync(file)) throw new GridError('CONFLICT', `${file} already exists`, { fix: 'choose another name' });
  const { report, gridKey, hasSecrets } = await readGrid(path.resolve(options.data), (source) =>
    exportGrid({ ...source, file, withObjects: options.listObjects !== true, signal }),
  );
  failOnFaults(report);
  if (options.json === true) return printJson({ file, gridKey, ...report });
  const what = options.listObjects === true ? 'names of ' : '';
  print(`${file}: ${report.rows} rows, ${what}${report.objects} objects (${sizeText(report.bytes)})`);
  print('Keep this file secret: it contains the private key of the grid.');
  if (hasSecrets) print('Secrets stay encrypted in it. Keep their key too: CORPGRID_SECRETS_KEY, or else keys/secrets.key.');
  printFaults(report);
  if (hasFaults(report)) print('These objects are not in the file. An import restores everything else.');
}

export async function runBackup(name: string, options: DbOptions, signal: AbortSignal): Promise<void> {
  const dataFolder = path.resolve(options.data);
  const folder = backupFolderOf(name, dataFolder);
  const { report, gridKey, hasSecrets } = await readGrid(dataFolder, (source) => backUpGrid({ ...source, folder, signal }));
  if (report === null) throw new GridError('CONFLICT', 'a backup of this grid is running', { fix: 'try again when it has ended' });
  failOnFaults(report);
  if (options.json === true) return printJson({ gridKey, ...report });
  print(`${report.file}: ${report.rows} rows, ${report.objects} objects (${sizeText(report.copiedBytes)} new)`);
  if (hasSecrets) print(secretsKeyAdvice(dataFolder));
  printFaults(report);
  if (hasFaults(report)) print('These objects are not in the backup. Everything else can be restored.');
}

/** Opens the database and the objects of a grid, which may be running. */
async function readGrid<Report>(dataFolder: string, use: (source: Omit<ExportOptions, 'file' | 'withObjects'>) => Promise<Report>) {
  const keys = path.join(dataFolder, 'keys');
  if (!existsSync(path.join(keys, 'grid.key'))) {
    throw new GridError('NOT_FOUND', `there is no grid in ${dataFolder}`, {
      path: '--data',
      fix: 'name the data folder of its coordinator',
    });
  }
  const key = { publicKey: loadOrCreateKey(keys, 'grid').publicKey, pem: await readFile(path.join(keys, 'grid.key'), 'utf8') };
  tuneHeapForDump();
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
    const report = await use({
      orm,
      objects,
      key,
      at: Date.now(),
      onTable(table, rows) {
        if (table === 'secrets') secrets = rows;
        progress.update(`${table}: ${rows} rows`);
      },
      onObjects: (count) => progress.update(`${count} objects`),
    });
    return { report, gridKey: key.publicKey, hasSecrets: secrets > 0 };
  } finally {
    progress.end();
    for (const end of ends.toReversed()) await end();
  }
}

async function readObjects(dataFolder: string): Promise<{ objects: ObjectReader; close: () => void }> {
  const settings = s3SettingsOf(process.env);
  if (settings === null) return { objects: diskReader(path.join(dataFolder, 'objects')), close: () => {} };
  const { openS3Objects } = await import('#runtime/objects/s3-objects.ts');
  const objects = await openS3Objects({ settings, clock: realHost().clock });
  return { objects, close: () => objects.close() };
}
