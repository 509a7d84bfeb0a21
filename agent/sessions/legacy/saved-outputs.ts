import { createReadStream, existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import path from 'node:path';

import { type CheckpointStore, type PreparedSession } from '#agent/drivers/driver.ts';
import type { TreeFiles } from '#agent/sandbox/process-tree.ts';
import { readFileSet } from '#runtime/files/file-set.ts';

import { fingerprintOf } from '../workspace/workspace.ts';

/** The checkpoints of a session in a grid with a coordinator or an agent of version 0.3.0. Each is the file set of its outputs. */
export function savedOutputs(session: PreparedSession, files: TreeFiles, folder: string, note: (text: string) => void): CheckpointStore {
  const noted = new Set<string>();
  let step = 0;
  /** Part of the fingerprint, so that a failed save is repeated even if no file changes. */
  let failures = 0;
  let lastContents = '';

  function noteOnce(text: string): void {
    if (!noted.has(text)) note(text);
    noted.add(text);
  }

  return {
    fingerprint: async () => `${session.possibleLosses() + failures} ${await fingerprintOf([files.changes ?? files.workdir])}`,
    async save() {
      const file = path.join(folder, String((step += 1)));
      await session.save(files, file, noteOnce).catch(async (error: unknown) => {
        failures += 1;
        await rm(`${file}.partial`, { force: true });
        throw error;
      });
      if (!existsSync(file)) return null;
      const contents = JSON.stringify([session.possibleLosses(), await readFileSet(createReadStream(file), ({ entries }) => entries)]);
      if (contents === lastContents) return rm(file).then(() => null);
      lastContents = contents;
      return { file, step };
    },
  };
}
