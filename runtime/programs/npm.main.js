// Runs the pinned npm with this process's arguments, and installs it if necessary. The machine's npm may not read CorpGrid's lockfiles, and
// Debian's does not start under another Node. Plain JavaScript: it runs before the dependencies are installed.
import path from 'node:path';
import { pathToFileURL } from 'node:url';

import { installProgram, runMachineNpm } from './programs.js';

const folder = installProgram('npm') ?? process.exit(1);
try {
  // The location of the machine's settings, such as its mirror, depends on how its npm was installed.
  process.env.npm_config_globalconfig ??= runMachineNpm(['config', 'get', 'globalconfig']).trim();
} catch {
  // A service's PATH may have no npm. The user's settings still apply.
}
process.env.npm_config_update_notifier = 'false';
process.argv[1] = path.join(folder, 'bin', 'npm-cli.js');
await import(pathToFileURL(process.argv[1]).href);
