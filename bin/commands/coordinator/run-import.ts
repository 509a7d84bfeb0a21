import { createPrivateKey } from 'node:crypto';
import { existsSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import path from 'node:path';

import { CLI } from '#bin/terminal/cli-name.ts';
import { createProgress } from '#bin/terminal/progress.ts';
import { note, print, printJson, timeText } from '#bin/terminal/print.ts';
import { openObjects } from '#coordinator/open-objects.ts';
import { localEvent } from '#coordinator/operator.ts';
import { openDatabase } from '#runtime/database/open-database.ts';
import { openOrm } from '#runtime/database/orm.ts';
import { GridError } from '#runtime/errors.ts';
import { realHost } from '#runtime/host.ts';
import { loadOrCreateKey } from '#runtime/identity/keys.ts';
import { s3SettingsOf } from '#runtime/objects/s3-settings.ts';
import { createLog } from '#runtime/observe/log.ts';
import { shellWord } from '#runtime/os/shell-word.ts';
import { BACKUP_OBJECTS, listBackups, UPGRADE_BACKUPS } from '#store/dump/backup-folder.ts';
import { bulkDiskTarget } from '#store/dump/bulk-disk-target.ts';
import { checkDump } from '#store/dump/dump-file.ts';
import { tuneHeapForDump } from '#store/dump/dump-heap.ts';
import { importGrid, type ImportReport } from '#store/dump/import-grid.ts';
import { type LastStart, readLastStart } from '#store/dump/last-start.ts';
import { entities } from '#store/entities.ts';
import { migrations } from '#store/migrations.ts';
import { createPostgresStore } from '#store/postgres/postgres-store.ts';

import type { DbOptions } from './db-options.ts';
import { failOnFaults, hasFaults, printFaults } from '../admin/report-faults.ts';
import { markRestoredAgent } from './restored-agent.ts';
import { beginIn } from './start-folder.ts';

export async function runRestore(name: string, options: DbOptions, signal: AbortSignal): Promise<void> {
  if ((await stat(name)).isFile()) return runImport(name, options, signal);
  const [newest, previous] = await listBackups(name);
  if (newest === undefined)
    throw new GridError('NOT_FOUND', `there is no complete backup in ${name}`, { fix: 'give the folder of `corpgrid up --backup`' });
  await runImport(newest.file, options, signal).catch((error: unknown) => {
    if (previous === undefined || !(error instanceof GridError) || error.code !== 'BAD_EXPORT') throw error;
    const fix = `restore the previous backup: \`corpgrid db restore ${shellWord(previous.file)} --data ${shellWord(options.data)}\``;
    throw new GridError('BAD_EXPORT', error.message, { fix });
  });
}

/** Validates the whole file before changing anything. If the import fails, a folder that was created for it is removed. */
export async function runImport(name: string, options: DbOptions, signal: AbortSignal): Promise<void> {
  const file = path.resolve(name);
  const dataFolder = path.resolve(options.data);
  const keys = path.join(dataFolder, 'keys');
  if (existsSync(path.join(keys, 'grid.key'))) {
    throw new GridError('CONFLICT', `${dataFolder} already contains a grid`, { path: '--data', fix: 'import into a new folder' });
  }
  tuneHeapForDump();
  const header = await checkDump(file, signal);
  const beside = path.join(path.dirname(file), BACKUP_OBJECTS);
  const copiesFolder = header.objects === 'listed' && existsSync(beside) ? beside : undefined;
  const folder = await beginIn(dataFolder);
  const progress = createProgress();
  try {
    const { pem, secrets, start, ...report } = await load(file, { dataFolder, header, copiesFolder, progress, signal });
    // The PKCS #8 form of an Ed25519 key ends with its seed, from which the same key is created again.
    const seed = createPrivateKey(pem).export({ format: 'der', type: 'pkcs8' }).subarray(-32);
    loadOrCreateKey(keys, 'grid', { random: () => seed });
    await markRestoredAgent(dataFolder, start);
    await folder.keep();
    progress.end();
    const faults = { damaged: report.damaged, missing: [] };
    failOnFaults(faults);
    note(`The grid is back in its state of ${timeText(header.at)}. Later revocations and deletions are undone: repeat them.`);
    if (secrets > 0) note(`Secrets need their key: put secrets.key into ${keys}, or set CORPGRID_SECRETS_KEY as before.`);
    if (options.json === true) return printJson({ data: dataFolder, gridKey: header.gridKey, upArguments: start.args, ...report });
    print(`${dataFolder}: ${report.rows} rows, ${report.objects} objects of the grid ${header.gridKey}`);
    printFaults(faults);
    const cause = copiesFolder === undefined ? 'were damaged before the export' : 'are damaged or missing in the backup';
    if (hasFaults(faults)) print(`These objects ${cause}. Everything else was imported.`);
    printFaults({ damaged: [], missing: report.missing });
    if (report.missing.length > 0 && path.basename(path.dirname(file)) === UPGRADE_BACKUPS)
      print(`This file has only the database. Copy the folder "objects" of the old data folder into ${dataFolder}.`);
    else if (report.missing.length > 0)
      print('The grid had lost these objects before this file was written. An earlier backup may have them.');
    const backup = copiesFolder === undefined ? '' : ` --backup ${shellWord(path.dirname(file))}`;
    const earlier = (start.args ?? []).flatMap((arg) => arg.split(/=(.*)/s, 2)).map((word) => ` ${shellWord(word)}`);
    if (start.args === undefined)
      note('This file does not record the options of `up`. Add the earlier ones, such as --listen, --tls and --with-agent.');
    print(
      `Stop the old coordinator permanently, then start this one: ${CLI} up --data ${shellWord(options.data)}${backup}${earlier.join('')}`,
    );
  } catch (error) {
    await folder.discard();
    throw error;
  } finally {
    progress.end();
  }
}

interface Loading {
  readonly dataFolder: string;
  readonly header: Awaited<ReturnType<typeof checkDump>>;
  readonly copiesFolder: string | undefined;
  readonly progress: ReturnType<typeof createProgress>;
  readonly signal: AbortSignal;
}

async function load(
  file: string,
  { dataFolder, header, copiesFolder, progress, signal }: Loading,
): Promise<ImportReport & { secrets: number; start: LastStart }> {
  const log = createLog('import', 'warn');
  const database = await openDatabase({ dataFolder, url: process.env['DATABASE_URL'], writable: true, log });
  const orm = await openOrm({ url: database.url, entities, migrations, log });
  let close = (): void => {};
  let secrets = 0;
  try {
    const report = await importGrid({
      orm,
      file,
      header,
      copiesFolder,
      scratchFolder: dataFolder,
      async openObjects() {
        const s3 = s3SettingsOf(process.env);
        const opened = await openObjects({ s3, dataFolder, store: createPostgresStore(orm), clock: realHost().clock, log });
        close = opened.close;
        return s3 === null ? bulkDiskTarget(opened.objects, path.join(dataFolder, 'objects')) : opened.objects;
      },
      onTable(table, rows) {
        if (table === 'secrets') secrets = rows;
        progress.update(`${table}: ${rows} rows`);
      },
      onObjects: (count) => progress.update(`${count} objects`),
      signal,
    });
    const details = { file: path.basename(file), madeAt: timeText(header.at) };
    await createPostgresStore(orm).recordAuditEvents([
      localEvent({ at: Date.now(), action: 'corpgrid db restore', target: null, details }),
    ]);
    return { ...report, secrets, start: await readLastStart(orm) };
  } finally {
    close();
    await orm.close(true);
    await database.close();
  }
}
