import { chmodSync, globSync, mkdtempSync, rmSync, statfsSync, statSync } from 'node:fs';
import { freemem } from 'node:os';

const PREFIX = '/dev/shm/corpgrid-test-';
/** The tests store less than 2 GiB, but a coordinator refuses work on a disk that is nearly full. */
const NEEDED_BYTES = 8 * 1024 ** 3;
const ABANDONED_MS = 3_600_000;

/** The folder in memory for tests/support/scratch.ts, if this machine has room for it. It is removed when this process exits. */
export function createScratch(): string | undefined {
  try {
    const { bavail, bsize } = statfsSync('/dev/shm');
    if (Math.min(bavail * bsize, freemem()) < NEEDED_BYTES) return undefined;
    // An interrupted run leaves its folder.
    for (const old of globSync(`${PREFIX}*`)) if (statSync(old).mtimeMs < Date.now() - ABANDONED_MS) rmSync(old, { recursive: true });
    const folder = mkdtempSync(PREFIX);
    // Under root, PostgreSQL may run as another user.
    chmodSync(folder, 0o711);
    process.once('exit', () => rmSync(folder, { recursive: true, force: true }));
    return folder;
  } catch {
    return undefined;
  }
}
