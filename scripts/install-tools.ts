import { messageOf } from '#runtime/errors.ts';

import { toolsFor, toolsNamed } from './testing/find-tools.ts';
import { installDebianPackages, installTool } from './testing/install.ts';
import { orExit, select } from './testing/selection.ts';

/**
 * `npm run tools -- NAME...` installs those tools of scripts/tools.ts. With paths, or options such as `--full`, it installs what
 * `npm test -- --ci` needs with the same arguments. `--list` only prints the names. It exits with 1 if a tool does not work afterwards.
 */

const args = process.argv.slice(2).filter((arg) => arg !== '--list');
const areNames = args.length > 0 && args.every((arg) => /^\w[^/]*$/.test(arg));
const tools = orExit(() => {
  if (areNames) return toolsNamed(args);
  const { files, isNothingDue } = select(['--ci', ...args]);
  if (files.length === 0 && !isNothingDue) throw new Error(`No test file matches ${args.join(' ')}. Slow files need --full.`);
  return toolsFor(files);
});

function attempt(name: string, install: () => void): void {
  try {
    install();
    process.stdout.write(`ok   tool: ${name}\n`);
  } catch (error) {
    process.stdout.write(`FAIL could not install ${name}. ${messageOf(error)}\n`);
    process.exitCode = 1;
  }
}

if (process.argv.includes('--list')) process.stdout.write(`${tools.map(({ name }) => name).join()}\n`);
else {
  attempt('Debian packages', () => installDebianPackages(tools));
  (await import('./testing/prepare-commands.ts')).obtainMicromamba();
  for (const tool of tools) attempt(tool.name, () => installTool(tool));
}
