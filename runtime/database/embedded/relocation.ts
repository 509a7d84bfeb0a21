import { createHash, randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { chmod, chown, cp, lchown, mkdir, open, readdir, rm, stat } from 'node:fs/promises';
import path from 'node:path';

import { rename } from '#runtime/os/rename.ts';
import { type Binaries, binariesIn } from './binaries.ts';
import { NOBODY } from './run-as.ts';

/**
 * Where files are relocated if the user `nobody` must reach them but they are in a folder that only root can enter. Used only if root
 * cannot create a user namespace.
 */
export const RELOCATION_FOLDER = '/var/lib/corpgrid';

/** Whether a user without groups can enter every folder on the path to `target`. Access control lists are ignored. */
export async function mayEnter(target: string, uid: number): Promise<boolean> {
  for (let folder = path.resolve(target); ; folder = path.dirname(folder)) {
    const { mode, uid: owner } = await stat(folder);
    if ((mode & (owner === uid ? 0o100 : 0o001)) === 0) return false;
    if (folder === path.dirname(folder)) return true;
  }
}

/** Returns executables that the user `nobody` can run: the originals, or a relocated copy. */
export async function relocateBinaries(binaries: Binaries, relocationFolder: string): Promise<Binaries> {
  if (await mayEnter(path.dirname(binaries.postgres), NOBODY)) return binaries;
  const { mtimeMs, size } = await stat(binaries.postgres);
  const copy = path.join(relocationFolder, `postgres-${shortHash(`${binaries.root} ${mtimeMs} ${size}`)}`);
  if (!existsSync(copy)) {
    await createRelocationFolder(relocationFolder);
    // Two first starts may run at once, so each copies to its own folder.
    const temporaryFolder = `${copy}.${randomBytes(4).toString('hex')}.new`;
    try {
      await cp(binaries.root, temporaryFolder, { recursive: true, verbatimSymlinks: true });
      await letOthersRead(temporaryFolder);
      await rename(temporaryFolder, copy);
    } catch (error) {
      // If another process finished first, its copy is used.
      if (!existsSync(copy)) throw error;
    } finally {
      await rm(temporaryFolder, { recursive: true, force: true });
    }
  }
  return binariesIn(copy);
}

/** Where the cluster of a data folder is relocated to. */
export async function relocatedPlace(dataFolder: string, relocationFolder: string): Promise<string> {
  const folder = path.join(relocationFolder, `data-${shortHash(dataFolder)}`);
  await createRelocationFolder(relocationFolder);
  await mkdir(folder, { recursive: true });
  await chmod(folder, 0o755);
  return path.join(folder, path.basename(dataFolder));
}

/** Copies a cluster to a place where it has not run yet. The remains of an interrupted copy are removed first. */
export async function copyCluster(from: string, to: string): Promise<void> {
  await rm(to, { recursive: true, force: true });
  await cp(from, to, { recursive: true, preserveTimestamps: true, verbatimSymlinks: true });
}

/** Changes the owner of a folder recursively. */
export async function chownTree(folder: string, uid: number, gid: number): Promise<void> {
  for (const entry of await readdir(folder, { recursive: true })) await lchown(path.join(folder, entry), uid, gid);
  await chown(folder, uid, gid);
}

async function createRelocationFolder(relocationFolder: string): Promise<void> {
  await mkdir(relocationFolder, { recursive: true });
  await chmod(relocationFolder, 0o755);
}

/** Also syncs every file, because a copy that a power failure left incomplete would be mistaken for a complete one. */
async function letOthersRead(folder: string): Promise<void> {
  for (const entry of await readdir(folder, { recursive: true, withFileTypes: true })) {
    if (!entry.isSymbolicLink()) await letRead(path.join(entry.parentPath, entry.name));
  }
  await letRead(folder);
}

async function letRead(name: string): Promise<void> {
  const file = await open(name);
  try {
    const found = await file.stat();
    await file.chmod(found.isDirectory() || (found.mode & 0o100) !== 0 ? 0o755 : 0o644);
    await file.sync();
  } finally {
    await file.close();
  }
}

function shortHash(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 16);
}
