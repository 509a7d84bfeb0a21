import { execFile } from 'node:child_process';
import { statSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import { totalSize } from '#runtime/chunks/object-batch.ts';
import { objectFile } from '#runtime/objects/disk-reader.ts';
import type { Objects } from '#runtime/objects/objects.ts';
import { renameSync } from '#runtime/programs/rename-sync.js';

import type { ObjectTarget } from './load-objects.ts';

/**
 * The disk store in `folder` as the target of an import. Small objects become durable together at the end, which is several times as fast as
 * syncing each. Only Linux can sync one file system, so elsewhere this is the store itself.
 */
export async function bulkDiskTarget(objects: Objects, folder: string): Promise<ObjectTarget> {
  async function flush(): Promise<void> {
    await promisify(execFile)('sync', ['-f', folder]);
  }
  try {
    if (process.platform !== 'linux') return objects;
    await flush();
  } catch {
    return objects;
  }
  const temporary = path.join(folder, 'tmp', 'import');
  return {
    ...objects,
    flush,
    async head(sha256) {
      const found = statSync(objectFile(folder, sha256), { throwIfNoEntry: false });
      return found === undefined ? null : { sha256, size: found.size };
    },
    async putAll(all) {
      // The store reports a full disk.
      if ((await objects.hasRoom?.(totalSize(all.map(({ ref }) => ref)))) === false) return objects.putAll(all);
      for (const { ref, bytes } of all) {
        writeFileSync(temporary, bytes, { mode: 0o600 });
        renameSync(temporary, objectFile(folder, ref.sha256));
      }
    },
  };
}
