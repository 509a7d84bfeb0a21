import { createHash } from 'node:crypto';
import { mkdir, rm } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';

import type { Layer, SessionWorkspace } from '#agent/drivers/driver.ts';
import { quoted } from '#agent/drivers/one-line.ts';
import { walkFolder } from '#agent/drivers/process/walk-folder.ts';
import type { TreeFiles } from '#agent/sandbox/process-tree.ts';
import { conflictText } from '#contract/exec/merge-changes.ts';
import {
  type ChangeList,
  filesOf,
  MAX_CHANGE_LIST_BYTES,
  MAX_WORKSPACE_OBJECTS,
  UNSAVED,
  type WorkspaceOrder,
} from '#contract/exec/workspace.ts';
import { type ByteFile, bytesFile } from '#contract/gguf/gguf-writer.ts';
import { declaredBy } from '#contract/jobs/results-layout.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import { totalSize } from '#runtime/chunks/object-batch.ts';
import { messageOf } from '#runtime/errors.ts';
import { diskFile } from '#runtime/files/disk-file.ts';
import { writeNewFile } from '#runtime/files/write-chunks.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

import { ChangeScanner, type Later } from './change-scanner.ts';
import { packChanges, type PackTarget } from './pack-changes.ts';
import type { RestoredWorkspace } from './restore-workspace.ts';
import type { WorkspaceUpload } from './workspace-upload.ts';

const MAX_NOTES = 20;
const LAST_SAVE_TRIES = 3;

export interface WorkspaceParts {
  readonly order: WorkspaceOrder;
  readonly restored: RestoredWorkspace;
  readonly layers: readonly Layer[];
  /** The job's output patterns and their limit, and whether the result takes every changed file. */
  readonly outputs: { readonly patterns: readonly string[]; readonly maxBytes: number; readonly areAll: boolean };
  /** The attempt's own folder. */
  readonly folder: string;
  readonly upload: Pick<WorkspaceUpload, 'store'>;
  readonly now: () => number;
  /** See `CheckpointUploader.possibleLosses`. */
  readonly possibleLosses: () => number;
}

/** Saves the working directory and the home folder of one attempt: scanning and packing (the program is frozen) ──▶ uploading. */
export function createWorkspace({
  order,
  restored,
  layers,
  outputs,
  folder,
  upload,
  now,
  possibleLosses,
}: WorkspaceParts): SessionWorkspace {
  const { inputs, home, conflicts } = restored;
  const copies = path.join(folder, 'parts');
  const noted = new Set<string>();
  let note: (text: string) => void;
  let saved = { work: restored.work, home: home?.list };
  let lost = new Set<string>();
  /** Part of the fingerprint, so that a failed save is repeated even if no file changes. */
  let failures = 0;
  let hasPostponed = false;

  function leaveOut(name: string, reason: string): void {
    if (noted.has(name) || noted.size > MAX_NOTES) return;
    note(noted.size < MAX_NOTES ? `warning: ${quoted(name)} is not saved: it ${reason}` : 'warning: further files are not saved');
    noted.add(name);
  }

  const { maxBytes } = outputs;
  const workScanner = new ChangeScanner({
    inputs,
    start: saved.work.changes,
    inputFiles: layers.flatMap(({ entries }) => entries.filter((entry) => entry.type === 'file')),
    isDeclared: declaredBy(outputs.patterns),
    maxBytes,
    now,
    leaveOut,
  });
  const homeScanner = new ChangeScanner({
    inputs: new Map(),
    start: [],
    isDeclared: () => true,
    maxBytes: order.maxBytes,
    now,
    leaveOut: (name, reason) => leaveOut(`~/${name}`, reason),
  });

  /** Returns the function that uploads the save. After the program's `end`, its files need no copies. */
  async function pack(files: TreeFiles, signal: AbortSignal, end?: { later?: Later }): Promise<() => Promise<void>> {
    let count = 0;
    async function keep(content: ByteFile): Promise<ByteFile> {
      signal.throwIfAborted();
      if (end !== undefined) return content;
      const file = path.join(copies, String((count += 1)));
      await mkdir(copies, { recursive: true });
      await writeNewFile(file, content.read(0, content.size), 0o600);
      return diskFile(file, content.size);
    }
    const target = { keep, contents: new Map<string, ByteFile>(), lost };
    const scanned = await workScanner.scan(files, saved.work.changes, end?.later, signal);
    const next = { ...saved, work: await packChanges(scanned, saved.work, target) };
    hasPostponed = scanned.postponed.length > 0;
    try {
      if (home !== undefined && saved.home !== undefined) {
        const inHome = await homeScanner.scan(
          { workdir: home.folder },
          saved.home.changes,
          end?.later === 'save' ? 'save' : undefined,
          signal,
        );
        hasPostponed ||= inHome.postponed.length > 0;
        next.home = { ...(await packChanges(inHome, saved.home, target)), postponed: inHome.postponed };
      }
    } catch (error) {
      signal.throwIfAborted();
      failures += 1;
      leaveOut('~', `cannot be packed: ${messageOf(error)}`);
    }
    return async () => {
      // An input that was removed from the machine's cache would count as deleted by the user.
      for (const { snapshot } of files.changes === undefined ? [] : [...layers, restored.layer]) {
        const damage = await snapshot?.damage();
        if (damage) throw damage;
      }
      const homeList = next.home && (await encodeList(next.home, target));
      const list = await encodeList({ ...next.work, home: homeList, postponed: end && scanned.postponed }, target);
      const parts = [next.work.parts, homeList ?? [], next.home?.parts ?? []].flat();
      if (parts.length >= MAX_WORKSPACE_OBJECTS - 1) throw new Error('too many of them are beyond the limits');
      lost = new Set(await upload.store(list, parts, target.contents, signal));
      if (lost.size > 0) throw new Error('the grid lacks an earlier part, which the next save sends again');
      saved = next;
      await rm(copies, { recursive: true, force: true });
    };
  }

  async function fail(error: unknown): Promise<never> {
    failures += 1;
    await rm(copies, { recursive: true, force: true });
    throw error;
  }

  return {
    home: home?.folder,
    restoredHome: { bytes: totalSize(filesOf(home?.list.changes ?? [])), files: home?.list.changes.length ?? 0 },
    deleted: restored.deleted,
    start(files, warn) {
      note = warn;
      for (const name of restored.unsaved.slice(0, MAX_NOTES)) warn(`warning: the last changes of ${quoted(name)} are lost: ${UNSAVED}`);
      for (const conflict of conflicts.slice(0, MAX_NOTES)) warn(`warning: ${conflictText(conflict)}`);
      if (conflicts.length > MAX_NOTES) warn(`warning: ${conflicts.length - MAX_NOTES} more files changed both locally and in the session`);
      return {
        fingerprint: async () =>
          `${possibleLosses() + failures} ${await fingerprintOf([files.changes ?? files.workdir, home?.folder ?? []].flat())}`,
        async save(signal) {
          const store = await pack(files, signal).catch(fail);
          return { upload: () => store().catch(fail) };
        },
      };
    },
    async saveLast(files, hasResult, signal) {
      for (let tries = 1; !signal.aborted; tries++) {
        try {
          await pack(files, signal, { later: 'save' }).then((store) => store());
          if (hasPostponed) await pack(files, signal, hasResult && outputs.areAll ? { later: 'result' } : {}).then((store) => store());
          return;
        } catch (error) {
          if (tries === LAST_SAVE_TRIES) return note(`warning: the session’s last changes were not saved: ${messageOf(error)}`);
        }
      }
    },
  };
}

async function encodeList(list: ChangeList, { contents }: PackTarget): Promise<ObjectRef> {
  const json = Buffer.from(JSON.stringify(list));
  if (json.length > MAX_CHANGE_LIST_BYTES) throw new Error('the list of their names is too long');
  const bytes = await promisify(gzip)(json);
  const object = { sha256: sha256Hex(bytes), size: bytes.length };
  contents.set(object.sha256, bytesFile(bytes));
  return object;
}

/** A text that changes when something below these folders changes. */
async function fingerprintOf(folders: readonly string[]): Promise<string> {
  const hash = createHash('sha256');
  for (const folder of folders)
    await walkFolder(folder, (name, { ino, size, mtimeMs, ctimeMs }) => {
      hash.update([name, ino, size, mtimeMs, ctimeMs, ''].join('\0'));
      return true;
    });
  return hash.digest('hex');
}
