import { createHash } from 'node:crypto';
import { lstatSync, readFileSync } from 'node:fs';
import path from 'node:path';

/** A file in /etc as its package has shipped it. */
export interface PackagedSetting {
  readonly path: string;
  /** MD5 or SHA-256, in hexadecimal. */
  readonly digest: string;
}

export interface UnchangedSetting {
  /** The bytes that were compared. The file itself may change at any time. */
  readonly contents: Buffer;
  readonly isExecutable: boolean;
}

const MD5_LENGTH = 32;

function isPublicFolder(folder: string, root: string): boolean {
  if (folder === '/') return true;
  const stats = lstatSync(path.join(root, folder));
  return stats.isDirectory() && (stats.mode & 0o001) !== 0 && isPublicFolder(path.posix.dirname(folder), root);
}

/** Null unless the setting is a regular file that every user may read, and has the contents that its package has shipped. */
export function readUnchanged(setting: PackagedSetting, root = '/'): UnchangedSetting | null {
  try {
    const file = path.join(root, setting.path);
    const stats = lstatSync(file);
    if (!stats.isFile() || (stats.mode & 0o004) === 0 || !isPublicFolder(path.posix.dirname(setting.path), root)) return null;
    const contents = readFileSync(file);
    const hash = createHash(setting.digest.length === MD5_LENGTH ? 'md5' : 'sha256');
    return hash.update(contents).digest('hex') === setting.digest ? { contents, isExecutable: (stats.mode & 0o001) !== 0 } : null;
  } catch {
    return null;
  }
}
