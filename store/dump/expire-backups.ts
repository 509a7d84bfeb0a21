import { createReadStream } from 'node:fs';
import { mkdir, readdir, rm, stat } from 'node:fs/promises';
import path from 'node:path';

import { hasHash } from '#runtime/objects/disk-reader.ts';
import { isSha256 } from '#runtime/objects/objects.ts';
import { hashStream } from '#runtime/objects/stream-hash.ts';
import { nullIfMissing } from '#runtime/os/missing-file.ts';
import { rename } from '#runtime/os/rename.ts';

import { BACKUP_OBJECTS, listBackups, nullIfDamaged } from './backup-folder.ts';
import { ObjectLine, parseLine, readDump } from './dump-file.ts';
import { inParallel, readObjectList } from './object-list.ts';

export const KEPT_BACKUPS = 7;
/** Backups without a list are read once for this many copies that no other backup needs. */
const MAX_CANDIDATES = 100_000;

function listsFolder(folder: string): string {
  return path.join(folder, BACKUP_OBJECTS, 'lists');
}

/** A list's name is this text and the list's hash, so neither a damaged list nor that of another file can cause a deletion. */
async function listPrefix(backup: string): Promise<string> {
  const { size, mtimeMs } = await stat(backup);
  return `${path.basename(backup)}-${size}-${mtimeMs}-`;
}

/** Moves the object list of a complete backup into the folder, which saves `expire` from reading the backup. */
export async function keepObjectList(folder: string, backup: string, list: string): Promise<void> {
  const { sha256 } = await hashStream(createReadStream(list));
  await mkdir(listsFolder(folder), { recursive: true, mode: 0o700 });
  await rename(list, path.join(listsFolder(folder), (await listPrefix(backup)) + sha256));
}

/** Removes all but the newest backups, and the copies that none of those needs. */
export async function expire(folder: string, signal: AbortSignal | undefined): Promise<void> {
  const backups = (await listBackups(folder)).map(({ file }) => file);
  for (const file of backups.splice(KEPT_BACKUPS)) await rm(file);
  const { lists, withoutList } = await findLists(folder, backups);
  const stored = path.join(folder, BACKUP_OBJECTS, 'sha256');
  const candidates = new Set<string>();

  async function removeCandidates(): Promise<void> {
    async function keepObjectsOf(file: string): Promise<void> {
      for await (const { json } of readDump(file, signal, 'O')) candidates.delete(parseLine(ObjectLine, json).sha256);
    }
    for (const file of withoutList) if (candidates.size > 0) await keepObjectsOf(file).catch(nullIfDamaged);
    // The folders are not synced: the next backup removes a copy that a crash brings back.
    await inParallel([...candidates], async (sha256) => {
      signal?.throwIfAborted();
      await rm(path.join(stored, sha256.slice(0, 2), sha256.slice(2)), { force: true });
    });
    candidates.clear();
  }

  await using readers = new AsyncDisposableStack();
  const cursors = lists.map((list) => readers.use(cursorOf(list)));
  // Desktops and network drives leave their own files in any folder.
  for (const prefix of (await readdir(stored)).filter((name) => /^[0-9a-f]{2}$/.test(name)).sort()) {
    signal?.throwIfAborted();
    let unlisted = (await readdir(path.join(stored, prefix))).map((rest) => prefix + rest).filter(isSha256);
    unlisted.sort();
    for (const cursor of cursors) unlisted = await cursor.unlistedOf(unlisted);
    for (const sha256 of unlisted) candidates.add(sha256);
    if (candidates.size >= MAX_CANDIDATES) await removeCandidates();
  }
  await removeCandidates();
}

/** Finds the intact lists of these backups, and removes all other lists. Versions up to 0.4.0 wrote none. */
async function findLists(folder: string, backups: readonly string[]): Promise<{ lists: string[]; withoutList: string[] }> {
  const names = (await readdir(listsFolder(folder)).catch(nullIfMissing)) ?? [];
  const files = names.map((name) => path.join(listsFolder(folder), name));
  const lists: string[] = [];
  const withoutList: string[] = [];
  for (const backup of backups) {
    const prefix = await listPrefix(backup);
    const list = files.find((file) => path.basename(file).startsWith(prefix));
    if (list !== undefined && (await hasHash(list, list.slice(-64)))) lists.push(list);
    else withoutList.push(backup);
  }
  for (const file of files) if (!lists.includes(file)) await rm(file, { recursive: true });
  return { lists, withoutList };
}

/** Reads a list once. The hashes given to `unlistedOf` must ascend, also from one call to the next. */
function cursorOf(list: string) {
  const pages = readObjectList(list);
  let page: readonly { readonly sha256: string }[] | null = [];
  let index = 0;
  return {
    async unlistedOf(hashes: readonly string[]): Promise<string[]> {
      const unlisted: string[] = [];
      for (const sha256 of hashes) {
        while (page !== null && (page[index]?.sha256 ?? '') < sha256) {
          index += 1;
          if (index < page.length) continue;
          const next = await pages.next();
          page = next.done === true ? null : next.value;
          index = 0;
        }
        if (page?.[index]?.sha256 !== sha256) unlisted.push(sha256);
      }
      return unlisted;
    },
    [Symbol.asyncDispose]: async () => void (await pages.return(undefined)),
  };
}
