import { spawnSync } from 'node:child_process';

import { Command, Option } from 'commander';

import { runCli } from '#bin/terminal/run-cli.ts';
import { GridError } from '#runtime/errors.ts';
import { ROOT, version } from '#runtime/programs/locations.js';

import { ARCHITECTURES, buildDeb, type DebOptions } from './package/debian.ts';

/** `npm run build:deb` builds the agent's Debian package, and prints its path as its last line (docs/operate/roll-out.md). */

const committed = spawnSync('git', ['log', '-1', '--format=%ct'], { cwd: ROOT, encoding: 'utf8' });
const date = committed.status === 0 ? new Date(Number(committed.stdout) * 1_000) : new Date();

const program = new Command('npm run build:deb --')
  .option('--out <dir>', 'the folder for the package', ROOT)
  .addOption(new Option('--arch <name>').choices(Object.keys(ARCHITECTURES)).default(process.arch === 'arm64' ? 'arm64' : 'amd64'))
  // With the time of the commit, apt takes the build of a later commit for an upgrade.
  .option('--package-version <version>', 'its Debian version', `${version()}+${date.toISOString().replaceAll(/\D/g, '').slice(0, 14)}`)
  .option('--maintainer <contact>', 'who looks after it in your company', 'CorpGrid maintainers <corpgrid@example.com>')
  .exitOverride();

await runCli(async () => {
  const options = program.parse().opts<{ out: string; arch: DebOptions['architecture']; packageVersion: string; maintainer: string }>();
  const { out, arch, packageVersion, maintainer } = options;
  if (!/^\d[\dA-Za-z.+~-]*$/.test(packageVersion)) {
    throw new GridError('BAD_CONFIGURATION', 'this is not a Debian version', {
      path: '--package-version',
      fix: `write it like ${version()}+2`,
    });
  }
  if (!/^[^\p{Cc}<>]+ <[^\s<>]+@[^\s<>]+>$/u.test(maintainer)) {
    throw new GridError('BAD_CONFIGURATION', 'this is not a contact', { path: '--maintainer', fix: "write it like 'IT <it@example.com>'" });
  }
  if (spawnSync('dpkg-deb', ['--version']).status !== 0) {
    throw new GridError('BAD_CONFIGURATION', 'dpkg-deb is not installed', { fix: 'build on Debian or Ubuntu, or install dpkg' });
  }
  console.log(await buildDeb({ version: packageVersion, architecture: arch, maintainer, date, outputFolder: out }));
});
