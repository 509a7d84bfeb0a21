import { randomUUID } from 'node:crypto';
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { bundleFiles, stampOf } from '#bin/launcher/run-bundle.js';
import { renameSync } from '#runtime/programs/rename-sync.js';

/**
 * Builds a clone's bundle of the client commands, or that of the server command in its argument. A command starts this when a source has
 * changed. The bundle is replaced by one rename, so builds need no lock, and an interrupted one changes nothing.
 */

const server = process.argv[2];
const { folder, own: file } = bundleFiles(server);
const temporary = `${file}.${randomUUID()}`;
mkdirSync(folder, { recursive: true });
try {
  // On a full disk, this fails before the expensive part.
  writeFileSync(temporary, '\n');
  const [began] = stampOf(temporary);
  const { text, inputs } = await (await import('./package/bundle-cli.ts')).bundleCli('clone', server);
  writeFileSync(temporary, Buffer.from(text), { flush: true });
  const [ended] = stampOf(temporary);
  // A second change within one tick of the file system's clock would leave such a file's stamp as it is.
  const [recent] = [...inputs].find(([, [changed]]) => changed >= began && changed <= ended) ?? [];
  if (recent !== undefined) throw new Error(`${recent} changed during the build; run it again`);
  renameSync(temporary, file);
  // The compile caches of earlier bundles, and what interrupted builds have left.
  for (const name of readdirSync(folder)) if (name !== path.basename(file)) rmSync(path.join(folder, name), { force: true });
} finally {
  rmSync(temporary, { force: true });
}
