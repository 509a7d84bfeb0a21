import { enableCompileCache } from 'node:module';
import path from 'node:path';

import { CACHE_FOLDER, INSTALL_FOLDER, IS_OLD_NODE, IS_SYSTEM_PACKAGE, ownsSystemFolder } from '#runtime/programs/locations.js';

import { nodeFlags } from './launcher/node-flags.js';

/**
 * The entry point of an agent package: the CLI that the join line, the login line, the Debian package and the MSI install
 * (docs/operate/machines.md).
 */

// The service's definition outlives releases and versions of Node, so it contains no flags of V8. The release that checks this one
// for an update may pass only some of them.
const flags = nodeFlags(process.argv.slice(2));
if (flags.some((flag) => !process.execArgv.includes(flag)) && process.platform !== 'win32') {
  process.execve?.(process.execPath, [process.execPath, ...flags, ...process.argv.slice(1)]);
}
if (INSTALL_FOLDER !== null || (IS_SYSTEM_PACKAGE && ownsSystemFolder())) enableCompileCache(path.join(CACHE_FOLDER, 'compile'));

if (IS_OLD_NODE) await (await import('./terminal/run-cli.ts')).runCli((await import('./machine/pinned-node.ts')).runUnderPinnedNode);
else if (IS_SYSTEM_PACKAGE) await (await import('./machine/system/system-cli.ts')).runSystemCli();
else await (await import('./machine/machine-cli.ts')).runMachineCli();
