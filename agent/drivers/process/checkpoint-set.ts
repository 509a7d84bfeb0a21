import { createHash } from 'node:crypto';
import { createReadStream, type Stats } from 'node:fs';
import { mkdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import { type Limits, maxCheckpointBytes } from '#contract/jobs/spec/limits.ts';
import { MIB, SINGLE_UPLOAD_LIMIT } from '#contract/primitives.ts';
import { extractFileSet } from '#runtime/files/extract-file-set.ts';
import { describeFile, fileSetBytes } from '#runtime/files/file-set-disk.ts';
import type { FileEntry } from '#runtime/files/file-entry.ts';
import { encodeListing, FileSetError, MAX_FILE_SET_ENTRIES, readFileSet, sortEntries } from '#runtime/files/file-set.ts';

import { parseLine } from '../child-verdict.ts';
import { type CheckpointStore, type DriverCheckpoints } from '../driver.ts';
import { walkFolder } from './walk-folder.ts';

/**
 * A program's checkpoint is a file set: the regular files of its checkpoint directory below `files/`, and `state.json`, which identifies
 * the program and the input. While the program runs, the same tree is in the folder `live`.
 */

const LIVE = 'live';
const FILES = 'files';
const STATE = 'state.json';
const MAX_STATE_BYTES = 1024;

const State = z.strictObject({ module: z.string(), inputDigest: z.string(), step: z.number().int().min(1) });

type Order = Pick<DriverCheckpoints, 'folder' | 'module' | 'inputDigest' | 'from'>;

export function liveFolder({ folder }: Pick<Order, 'folder'>): string {
  return path.join(folder, LIVE);
}

/** Creates the checkpoint directory, from `order.from` if given. @throws FileSetError if that is not a checkpoint of this shard */
export async function openCheckpointStore(order: Order, limits: Limits): Promise<CheckpointStore> {
  const { folder, module, inputDigest, from } = order;
  const live = liveFolder(order);
  const directory = path.join(live, FILES);
  const maxBytes = Math.min(SINGLE_UPLOAD_LIMIT, maxCheckpointBytes(limits));
  await mkdir(directory, { recursive: true });
  let last = from === undefined ? { step: 0, contents: digestOf([]) } : await restore(order, from, maxBytes);

  async function list(): Promise<Map<string, Stats>> {
    const files = new Map<string, Stats>();
    const isComplete = await walkFolder(directory, (name, stats) => {
      if (stats.isFile()) files.set(Buffer.from(name, 'latin1').toString('utf8'), stats);
      return files.size <= MAX_FILE_SET_ENTRIES;
    });
    if (!isComplete) throw new Error('a folder in it cannot be read');
    return files;
  }

  function checkSize(bytes: number): void {
    if (bytes <= maxBytes) return;
    const sizes = `${Math.ceil(bytes / MIB)} MiB, and the limit is ${Math.floor(maxBytes / MIB)} MiB`;
    throw new Error(`it has ${sizes} (twice limits.memoryMiB plus limits.outputMiB, at most ${SINGLE_UPLOAD_LIMIT / MIB} MiB)`);
  }

  const describe = (name: string): Promise<FileEntry> => describeFile(path.join(live, name), name);
  const fingerprintOf = (files: Map<string, Stats>): string =>
    Array.from(files, ([name, { ino, size, mtimeMs, ctimeMs }]) => [name, ino, size, mtimeMs, ctimeMs].join('\0')).join('\0');

  return {
    directory,
    fingerprint: async () => fingerprintOf(await list()),
    async save(signal) {
      const files = await list();
      const fileBytes = [...files.values()].reduce((sum, { size }) => sum + size, 0);
      checkSize(fileBytes);
      const described: FileEntry[] = [];
      for (const name of files.keys()) {
        signal.throwIfAborted();
        described.push(await describe(`${FILES}/${name}`));
      }
      const next = { step: last.step + 1, contents: digestOf(sortEntries(described)) };
      if (files.size === 0 || next.contents === last.contents) return null;
      await writeFile(path.join(live, STATE), JSON.stringify({ module, inputDigest, step: next.step }));
      const state = await describe(STATE);
      const entries = sortEntries([...described, state]);
      checkSize(encodeListing(entries).length + fileBytes + state.size);
      const file = path.join(folder, String(next.step));
      try {
        const bytes = fileSetBytes(entries, (entry) => path.join(live, entry.path));
        await writeFile(file, bytes, { mode: 0o600, signal });
      } catch (error) {
        await rm(file, { force: true });
        throw error;
      }
      last = next;
      return { file, step: next.step };
    },
  };
}

function digestOf(files: readonly FileEntry[]): string {
  return createHash('sha256').update(encodeListing(files)).digest('hex');
}

async function restore(order: Order, from: string, maxBytes: number): Promise<{ step: number; contents: string }> {
  if ((await stat(from)).size > maxBytes) throw new FileSetError('it is larger than the limits of the job allow');
  const entries = await readFileSet(createReadStream(from), (reader) => reader.entries);
  const files = entries.filter((entry): entry is FileEntry => entry.type === 'file' && entry.path.startsWith(`${FILES}/`));
  const hasState = entries.some((entry) => entry.type === 'file' && entry.path === STATE && entry.size <= MAX_STATE_BYTES);
  if (!hasState || files.length + 1 !== entries.length) throw new FileSetError('it is not the checkpoint of a program');
  await extractFileSet(createReadStream(from), liveFolder(order));
  const state = parseLine(State, await readFile(path.join(liveFolder(order), STATE), 'utf8'));
  if (state === null) throw new FileSetError(`its ${STATE} is malformed`);
  if (state.module !== order.module) throw new FileSetError('it belongs to another program');
  if (state.inputDigest !== order.inputDigest) throw new FileSetError('it belongs to another input');
  return { step: state.step, contents: digestOf(files) };
}
