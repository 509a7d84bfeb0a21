import { chmodSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import path from 'node:path';

import type { BuildCache } from '#agent/bundle/build-cache.ts';
import { walkFolder } from '#agent/drivers/process/walk-folder.ts';
import { rename } from '#runtime/os/rename.ts';

/** By cache key: settles when the last attempt has returned the folder. */
const returned = new Map<string, Promise<unknown>>();

interface HomeArgs {
  /** Changes with the server's definition, so that a new one does not inherit damaged files, and after an erasure. */
  readonly id: string;
  /** A path that does not exist, on the disk of the caches. The caller removes what is left there. */
  readonly folder: string;
  readonly cache: BuildCache | undefined;
  /** A larger folder is not kept, because the next server would exceed its limit at once. */
  readonly maxBytes: number;
  /** Gets the name of the cache's entry. */
  readonly onKept: (name: string) => void;
  readonly onLost: (error: unknown) => void;
}

/**
 * Runs a model server with the home folder that its last replica on this machine has left, which holds its compiled kernels and downloads.
 * Between replicas the folder is an entry of the layer cache, and is evicted and erased like the others.
 */
export function withServerHome<T>(args: HomeArgs, run: (home: string) => Promise<T>): Promise<T> {
  const { id, folder, cache, maxBytes, onKept, onLost } = args;
  const key = cache?.entryOf(id) ?? id;
  const home = path.join(folder, 'home');

  async function borrow(): Promise<void> {
    await mkdir(home, { recursive: true, mode: 0o755 });
    const [kept] = cache?.layers?.on(key) ?? [];
    if (kept === undefined) return;
    await rename(path.join(kept.folder, 'home'), home).catch(onLost);
    await cache?.layers?.remove(kept);
  }

  async function keep(): Promise<void> {
    let bytes = 0;
    await walkFolder(home, (name, stats) => {
      // A read-only folder would make the removal from the cache harder.
      if (stats.isDirectory() && (stats.mode & 0o700) !== 0o700)
        chmodSync(Buffer.concat([Buffer.from(`${home}/`), Buffer.from(name, 'latin1')]), 0o700);
      return (bytes += stats.blocks * 512) <= maxBytes;
    });
    if (bytes > maxBytes) throw new Error('it exceeds --scratch');
    const layer = await cache?.layers?.add(folder, { parent: key, packages: [], changesSha256: '', bytes }, []);
    if (layer !== undefined) onKept(layer.name);
  }

  const result = Promise.resolve(returned.get(key)).then(async () => {
    await borrow();
    try {
      return await run(home);
    } finally {
      await keep().catch(onLost);
    }
  });
  returned.set(key, Promise.allSettled([result]));
  return result;
}
