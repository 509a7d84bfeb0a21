// npm's `prepare` script. It builds dist/ for `npm pack`, for an installation from a git URL, and for a project that installs a clone by its path.
// npm also runs it when a clone's own dependencies are installed, and a clone needs no dist/.
import { existsSync, mkdirSync, realpathSync, unlinkSync } from 'node:fs';
import path from 'node:path';

import { ROOT } from '../../runtime/programs/locations.js';

const { INIT_CWD: caller = '.', npm_command: command, npm_config_global_prefix: prefix = '' } = process.env;

/**
 * For `npm install --global GIT_URL`, npm runs a second `npm install` in a temporary clone and passes `--global` on to it. That replaces the
 * package's folder with a link to the clone, which is then deleted. This restores the folder (docs/decisions/0036-the-npm-package.md).
 */
function unlinkTemporaryClone() {
  const folder = path.join(prefix, process.platform === 'win32' ? '' : 'lib', 'node_modules', 'corpgrid');
  const isTemporary = /[\\/]_cacache[\\/]tmp[\\/]git-clone[^\\/]*$/.test(ROOT);
  if (!isTemporary || !existsSync(folder) || realpathSync(folder) !== ROOT) return;
  unlinkSync(folder);
  mkdirSync(folder);
}

if (command === 'pack' || command === 'publish' || realpathSync(caller) !== ROOT) {
  unlinkTemporaryClone();
  process.argv.splice(2, Infinity, 'scripts/build-package.ts');
  await import('../../bin/launcher/with-node.js');
}
