import path from 'node:path';

import { writeFiles } from './file-sets.ts';

/** Makes a script the pinned npm of this cache folder, so that nothing is downloaded. */
export async function installAsPinnedNpm(cache: string, script: string): Promise<void> {
  await writeFiles(path.join(cache, 'npm-12'), {
    '.complete': '',
    'package.json': '{}',
    'node_modules/npm/package.json': '{}',
    'node_modules/npm/bin/npm-cli.js': `const args = ['-c', ${JSON.stringify(script)}, 'npm', ...process.argv.slice(2)];
      process.exitCode = require('node:child_process').spawnSync('/bin/sh', args, { stdio: 'inherit' }).status;`,
  });
}
