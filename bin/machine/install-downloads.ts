import { constants } from 'node:fs';
import { cp, mkdir, mkdtemp, readFile, realpath } from 'node:fs/promises';
import path from 'node:path';

import { type Machine, releaseFolder } from '#agent/machine/machine-file.ts';
import { type StagedRelease, unpackRelease } from '#agent/machine/stage-release.ts';
import { verifyPackage } from '#runtime/release/open-package.ts';

/** Moves what the join script has downloaded into an installation's folder. Both functions add the folders that they make to `created`. */

export interface Downloads {
  /** The folder with the join script's downloads. */
  readonly staging: string;
  readonly gridKey: string;
}

/** Copies the downloaded Node, if this process runs under it. Windows cannot move the folder of a running program. */
export async function installNode(folder: string, staging: string, created: string[]): Promise<string> {
  const downloaded = path.join(await realpath(staging), 'node');
  if (!process.execPath.startsWith(downloaded + path.sep)) return process.execPath;
  await mkdir(path.join(folder, 'node'), { recursive: true });
  const target = await mkdtemp(path.join(folder, 'node', `${process.version}-`));
  created.push(target);
  await cp(downloaded, target, { recursive: true, mode: constants.COPYFILE_FICLONE });
  return path.join(target, path.relative(downloaded, process.execPath));
}

export async function installRelease(folder: string, options: Downloads, known: Machine | null, created: string[]): Promise<StagedRelease> {
  const verified = verifyPackage(await readFile(path.join(options.staging, 'agent.package')), options.gridKey);
  if (known?.release === verified.release) return { release: known.release, entry: known.entry, signedAt: known.signedAt };
  created.push(path.join(folder, releaseFolder(verified.release)));
  // No fsync: unlike in an update, a user is present to repeat the installation after a power cut.
  return unpackRelease(folder, verified, { sync: false });
}
