// npm's `prepare` script. It builds dist/ for `npm pack`, for an installation from a git URL, and for a project that installs a clone by its path.
// npm also runs it when a clone's own dependencies are installed, and a clone needs no dist/.
import { realpathSync } from 'node:fs';

import { ROOT } from '../../runtime/programs/locations.js';

const { INIT_CWD: caller = '.', npm_command: command } = process.env;
if (command === 'pack' || command === 'publish' || realpathSync(caller) !== ROOT) {
  process.argv.splice(2, Infinity, 'scripts/build-package.ts');
  await import('../../bin/launcher/with-node.js');
}
