import path from 'node:path';

import { GridError } from '#runtime/errors.ts';

/** @throws GridError BAD_CONFIGURATION */
export function backupFolderOf(name: string, dataFolder: string): string {
  const folder = path.resolve(name);
  if (!(folder + path.sep).startsWith(dataFolder + path.sep)) return folder;
  throw new GridError('BAD_CONFIGURATION', `backups in ${folder} would be lost together with the data folder`, {
    fix: 'give a folder on another disk',
  });
}

export function secretsKeyAdvice(dataFolder: string): string {
  const file = `${path.join(dataFolder, 'keys', 'secrets.key')} (created with the first secret)`;
  return `Backups lack the key of the secrets. Keep a copy of ${process.env['CORPGRID_SECRETS_KEY'] ? 'CORPGRID_SECRETS_KEY' : file} elsewhere.`;
}
