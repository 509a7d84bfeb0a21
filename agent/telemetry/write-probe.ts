import { accessSync, constants, existsSync, mkdirSync } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import path from 'node:path';

import type { StateFolder } from '#agent/state/state-folder.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import type { Clock } from '#runtime/actor/host.ts';

/** Only a write shows an exceeded quota or a failing disk. It is rare, so that an idle agent leaves the disk alone. */
const WRITE_EVERY_MS = 300_000;

/** Returns a function that tells whether the agent can write to its state folder. It makes the folder of attempts again if that was removed. */
export function writeProbe(
  clock: Clock,
  { root, work }: Pick<StateFolder, 'root' | 'work'>,
): () => Promise<Partial<Pick<Vitals, 'cannotWrite' | 'diskFreeBytes'>>> {
  const probe = path.join(root, 'write-probe');
  let dueAt = -Infinity;
  let isNewlyMissing = false;
  return async () => {
    try {
      accessSync(root, constants.W_OK);
      // Someone may be removing the whole state folder, and would fail on a new entry. So this waits for the next reading.
      isNewlyMissing = !isNewlyMissing && !existsSync(work);
      if (isNewlyMissing) return {};
      mkdirSync(work, { recursive: true, mode: 0o700 });
      accessSync(work, constants.W_OK);
      if (clock.now() < dueAt) return {};
      try {
        await writeFile(probe, '.');
      } finally {
        await rm(probe, { force: true });
      }
      dueAt = clock.now() + WRITE_EVERY_MS;
      return {};
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException;
      // The rest of the message has the path, which may name the machine's user.
      return { diskFreeBytes: 0, ...(code !== 'ENOSPC' && { cannotWrite: message.replace(/,.*/s, '').slice(0, 200) }) };
    }
  };
}
