import { type Dir, lstatSync, opendirSync, type Stats } from 'node:fs';
import { setImmediate as yieldToLoop } from 'node:timers/promises';

/** Synchronous calls cost a tenth of asynchronous ones. The event loop runs after this many. */
const ENTRIES_PER_YIELD = 256;

/**
 * Visits everything below a folder that a running program may be changing, until `visit` returns false. `visit` gets paths relative to the
 * folder. Returns false if some part could not be read. Names are read as Latin-1, one character for each byte, because they need not be UTF-8.
 */
export async function walkFolder(root: string, visit: (path: string, stats: Stats) => boolean): Promise<boolean> {
  const locate = (name: string): Buffer => Buffer.concat([Buffer.from(`${root}/`), Buffer.from(name, 'latin1')]);
  const pending = [''];
  let isComplete = true;
  let visited = 0;
  for (let prefix = pending.pop(); prefix !== undefined; prefix = pending.pop()) {
    let folder: Dir | undefined;
    try {
      folder = opendirSync(locate(prefix), { encoding: 'latin1' });
      for (let entry = folder.readSync(); entry !== null; entry = folder.readSync()) {
        const name = prefix + entry.name;
        const stats = lstatSync(locate(name), { throwIfNoEntry: false });
        if (stats !== undefined && !visit(name, stats)) return isComplete;
        if (stats?.isDirectory() === true) pending.push(`${name}/`);
        if ((visited += 1) % ENTRIES_PER_YIELD === 0) await yieldToLoop();
      }
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code !== 'ENOENT' && code !== 'ENOTDIR') isComplete = false;
    } finally {
      folder?.closeSync();
    }
  }
  return isComplete;
}
