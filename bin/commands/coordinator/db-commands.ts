import type { Command } from 'commander';

import { isRetryable } from '#runtime/database/connection-errors.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { FREE_SPACE_FIX } from '#runtime/os/disk-space.ts';

import type { DbOptions } from './db-options.ts';
import { interruptible } from '../interruptible.ts';
import { DATA_FOLDER } from '../settings.ts';

export function dbCommands(program: Command): void {
  const db = program
    .command('db')
    .description('back up, restore, export, import or compact the whole grid; requires access to the coordinator’s data folder');
  const withData = (command: Command, argument = '<file>'): Command =>
    command
      .argument(argument)
      .option('--data <dir>', 'data folder of the coordinator', DATA_FOLDER)
      .option('--json', 'print one JSON document');
  // Imported on demand, so that other commands do not load a database driver.
  withData(db.command('export').description('export the grid to a new file; the coordinator may keep running'))
    .option('--list-objects', 'list objects without their content, for a new installation on the same S3 store')
    .action(async (file: string, options: DbOptions) => {
      const { runExport } = await import('./run-export.ts');
      await runExplained((signal) => runExport(file, options, signal));
    });
  withData(db.command('import').description('create a new installation from an export file')).action(
    async (file: string, options: DbOptions) => {
      const { runImport } = await import('./run-import.ts');
      await runExplained((signal) => runImport(file, options, signal));
    },
  );
  withData(db.command('backup').description('add a backup to a folder now, as `corpgrid up --backup` does daily'), '<dir>').action(
    async (folder: string, options: DbOptions) => {
      const { runBackup } = await import('./run-export.ts');
      await runExplained((signal) => runBackup(folder, options, signal));
    },
  );
  withData(db.command('restore').description('restore the newest backup of a folder, or one of its .export files'), '<dir>').action(
    async (folder: string, options: DbOptions) => {
      const { runRestore } = await import('./run-import.ts');
      await runExplained((signal) => runRestore(folder, options, signal));
    },
  );
  db.command('compact')
    .description('return the embedded database’s free space to the file system; locks each table while it is rewritten')
    .option('--data <dir>', 'data folder of the coordinator', DATA_FOLDER)
    .option('--json', 'print one JSON document')
    .action(async (options: DbOptions) => {
      const { runCompact } = await import('./run-compact.ts');
      await runExplained((signal) => runCompact(options, signal));
    });
}

function runExplained(work: (signal: AbortSignal) => Promise<void>): Promise<void> {
  return interruptible((signal) =>
    work(signal).catch((cause: unknown) => {
      // These commands write objects only where no grid runs, so deleting jobs would not help.
      if (cause instanceof GridError && cause.fix === FREE_SPACE_FIX)
        throw new GridError('UNREACHABLE', cause.message, { fix: 'free space on that disk, or choose a folder on another one', cause });
      if (!isRetryable(cause)) throw cause;
      const fix = 'run the command again; if it fails again, check the log, disk and memory of PostgreSQL';
      throw new GridError('DATABASE', `PostgreSQL failed during the command: ${messageOf(cause)}`, { fix, cause });
    }),
  );
}
