import type { Command } from 'commander';

import { CONNECT_SECONDS } from '#contract/agent/agent-update.ts';

import { withGrid } from '../jobs/job-commands.ts';
import type { ReleaseOptions } from '../coordinator/run-release.ts';
import type { UpdateOptions } from './run-update.ts';

export function updateCommands(program: Command): void {
  const release = program.command('release').description('create signed agent packages for `corpgrid update`');
  const withKey = (command: Command): Command =>
    command
      .requiredOption('--key-dir <dir>', 'folder of the release key; keep it off the coordinator')
      .option('--json', 'print one JSON document');
  withKey(release.command('key').description('print the public release key; it is created if the folder has none')).action(
    async (options: ReleaseOptions) => (await import('../coordinator/run-release.ts')).printReleaseKey(options),
  );
  withKey(
    release.command('create').argument('<file>', 'the package to write').description('pack and sign the agent of this installation'),
  ).action(async (file: string, options: ReleaseOptions) => (await import('../coordinator/run-release.ts')).createRelease(file, options));

  withGrid(
    program
      .command('update')
      .argument('<file>', 'a package from `corpgrid release create`')
      .argument('[devices...]', 'ids, id prefixes or names (default: all that accept this package, also when they connect later)')
      .description('update agents one after the other; stops at the first one that fails or is rolled back'),
  )
    .option('--parallel <n>', 'how many devices are updated at once', '1')
    .option('--grace <seconds>', 'time allowed for running work, as for `drain` (default: wait for running and suspended shards)')
    .option('--timeout <seconds>', 'time for a new agent to connect before it is rolled back', String(CONNECT_SECONDS.default))
    .action(async (file: string, devices: string[], options: UpdateOptions) =>
      (await import('./run-update.ts')).runUpdate(file, devices, options),
    );
}
