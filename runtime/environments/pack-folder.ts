import { lstatSync, readdirSync, readlinkSync } from 'node:fs';
import path from 'node:path';

import type { Entry, FileEntry } from '../files/file-entry.ts';
import { sortEntries } from '../files/file-set.ts';
import { pathProblem } from '../files/relative-path.ts';
import { checkDecoded, checkTotals, type Description, entryError } from './manifest.ts';
import { CHUNK_BYTES, chunksOf, sha256Of } from './read-file.ts';
import { type ArchiveTarget, type PackedEnvironment, writeArchive } from './write-archive.ts';

export interface FolderToPack extends Description, ArchiveTarget {
  /** No process may write to it meanwhile. */
  readonly folder: string;
  /** The files whose SHA-256 the caller knows. */
  readonly hashes?: readonly (readonly [path: string, sha256: string])[] | undefined;
}

/**
 * Packs a folder as an environment. Links are stored and never followed; devices, sockets and FIFOs are left out. It blocks while it hashes
 * the files, so a server runs it through pack.main.ts.
 *
 * @throws EnvironmentError, or an error of the file system
 */
export async function packFolder({ folder, hashes, output, lock, earlier, ...description }: FolderToPack): Promise<PackedEnvironment> {
  const buffer = Buffer.allocUnsafe(CHUNK_BYTES);
  const manifest = { description, entries: listFolder(folder, new Map(hashes)) };
  return writeArchive(manifest, (file) => chunksOf(path.join(folder, file.path), buffer), { output, lock, earlier });
}

export interface FilesToPack extends Description, Omit<ArchiveTarget, 'earlier'> {
  readonly files: readonly (Pick<FileEntry, 'path' | 'size' | 'executable'> & { readonly location: string })[];
  /** The links, and all folders. */
  readonly others: readonly Exclude<Entry, FileEntry>[];
}

/** Like `packFolder`, for files from anywhere on this machine. */
export async function packFiles({ files, others, output, lock, ...description }: FilesToPack): Promise<PackedEnvironment> {
  const buffer = Buffer.allocUnsafe(CHUNK_BYTES);
  const locations = new Map(files.map((file) => [file.path, file.location]));
  const hashed = files.map(({ path: name, size, executable, location }): Entry => {
    return { type: 'file', path: name, size, executable, sha256: sha256Of(location) };
  });
  const manifest = { description, entries: sortEntries([...hashed, ...others]) };
  return writeArchive(manifest, (file) => chunksOf(locations.get(file.path) ?? '', buffer), { output, lock });
}

function listFolder(root: string, hashes: ReadonlyMap<string, string>): Entry[] {
  const entries: Entry[] = [];
  const folders = [''];
  let bytes = 0;
  for (const parent of folders) {
    for (const name of readdirSync(path.join(root, parent))) {
      const relative = `${parent}${name}`;
      const location = path.join(root, parent, name);
      const problem = pathProblem(relative);
      if (problem !== null) throw entryError(relative, problem);
      checkDecoded(relative);
      const stats = lstatSync(location);
      checkTotals(entries.length, (bytes += stats.isFile() ? stats.size : 0));
      if (stats.isDirectory()) {
        entries.push({ type: 'folder', path: relative });
        folders.push(`${relative}/`);
      } else if (stats.isSymbolicLink()) {
        const target = readlinkSync(location);
        checkDecoded(relative, target);
        entries.push({ type: 'link', path: relative, target });
      } else if (stats.isFile()) {
        entries.push({
          type: 'file',
          path: relative,
          size: stats.size,
          sha256: hashes.get(relative) ?? sha256Of(location),
          executable: (stats.mode & 0o111) !== 0,
        });
      }
    }
  }
  return sortEntries(entries);
}
