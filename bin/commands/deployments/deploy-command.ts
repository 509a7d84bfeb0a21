import type { Command } from 'commander';

import { CLI } from '#bin/terminal/cli-name.ts';
import { note, print, printJson } from '#bin/terminal/print.ts';
import type { DeploymentDetail } from '#contract/api/deployments.ts';
import { MAX_RETRY_DAYS } from '#contract/deployments/limits.ts';
import { GridError } from '#runtime/errors.ts';
import { shellWord } from '#runtime/os/shell-word.ts';
import type { JobFlags } from '#sdk/client/run-flags/job-flags.ts';
import { parseSeconds } from '#sdk/client/run-flags/units.ts';
import type { DeployOptions } from '#sdk/deployments/deployments.ts';

import { repeated, withGrid } from '../jobs/job-commands.ts';
import { clientOf, type GridOptions } from '../settings.ts';

interface DeployFlags extends JobFlags, GridOptions {
  readonly trusted?: boolean;
  readonly anyPool?: true;
  readonly retryFor?: string;
  readonly skipTrial?: true;
  readonly reset?: true;
  readonly tenant?: string;
}

const EXAMPLES = `
Each named export that is an actor becomes a kind of entity. Deploying a name again adds a version, which keeps the entities' state
and inherits the flags of the current version. A flag that you give replaces the earlier one, and --env the variable of its name.

Examples:
  corpgrid deploy ./tickets.js --name support --grid-models
  corpgrid deployments call support ticket T-17 write '"The printer is on fire"'`;

export function printDeployed(detail: DeploymentDetail, { json }: Pick<DeployFlags, 'json'>): void {
  if (json) return printJson(detail);
  const restored = detail.versions.find(({ version }) => version === detail.version)?.copyOf;
  print(`${detail.name} runs version ${detail.version}${restored === undefined ? '' : `, which restores version ${restored}`}`);
  for (const { name, asks, tells } of detail.kinds) print(`  ${name}: ${[...asks, ...tells].join(', ')}`);
  if (detail.warning !== undefined) note(`warning: ${detail.warning}`);
  if (detail.trusted) note('it runs only on trusted devices; to change that, deploy it with --no-trusted');
  if (detail.pools) note(`it runs only in the pools ${detail.pools.join(', ')}; to change that, deploy it with --pool or --any-pool`);
  note(`to call an entity: ${CLI} deployments call ${detail.name} KIND ID MESSAGE [JSON]`);
}

async function deploy(module: string, flags: DeployFlags): Promise<void> {
  if (/\.(py|sh|ya?ml)$/i.test(module)) {
    const fix = `to run it as a job: corpgrid submit ${shellWord(module)}`;
    const other = await (await import('#bin/advice/other-files.ts')).otherKindError(module);
    throw new GridError('BAD_SPEC', `${module} is not a JavaScript or TypeScript module`, { fix: other?.fix ?? fix });
  }
  const [{ jobOfFlags, namingFlags }, { deployModule }, { flagsOf }] = await Promise.all([
    import('#sdk/client/run-flags/job-of-flags.ts'),
    import('#sdk/deployments/deployment-handle.ts'),
    import('./inherited-flags.ts'),
  ]);
  const { written } = jobOfFlags(['node'], flags);
  const { version: _version, run: _run, ...fields } = written as Omit<DeployOptions, 'module'> & { version: number; run: unknown };
  const { trusted, anyPool = false, retryFor, skipTrial, reset = false } = flags;
  const constraints = trusted !== undefined && { constraints: { ...fields.constraints, trusted } };
  const options = {
    ...fields,
    ...constraints,
    ...(Number(flags.gpus) === 0 && { resources: { ...fields.resources, gpu: undefined } }),
    anyPool,
    ...(retryFor !== undefined && { retryForSeconds: parseSeconds(retryFor, '--retry-for', MAX_RETRY_DAYS) }),
    ...(skipTrial && { skipTrial }),
    reset,
    module,
    ...(flags.tenant !== undefined && { tenant: flags.tenant }),
    onInherited: (inherited: object, version: number) =>
      note(`inherited from version ${version} (--reset drops them): ${flagsOf(inherited).join(' ')}`),
    onWaiting: note,
  };
  printDeployed(await deployModule(clientOf(flags), options).catch((error: unknown) => Promise.reject(namingFlags(error))), flags);
}

export function deployCommand(program: Command): void {
  const command = program
    .command('deploy')
    .argument('<module>', 'a JavaScript or TypeScript file that exports actors')
    .description('run the entities of a module on the grid, with durable state and timers')
    .addHelpText('after', EXAMPLES)
    .requiredOption('--name <name>', 'the name of the deployment')
    .option('--retry-for <duration>', 'how long to retry a failing tell or timer (default: 5 tries for a tell, 1h for a timer)')
    .option('--skip-trial', 'take over without first starting the version on a sample of the stored states')
    .option('--reset', 'inherit no flags of the current version, except --trusted and --pool')
    .optionsGroup('Environment (default: Node 26, and the installed versions of the packages that the module imports):')
    .option('--npm <packages>', 'npm packages, a package.json or a package-lock.json; repeatable', repeated)
    .option('--conda <packages>', 'conda packages, or an environment.yml; repeatable', repeated)
    .option('--pip <packages>', 'Python packages, or a requirements.txt; repeatable', repeated)
    .option('--image <reference>', 'a container image that has Node')
    .option('--lock <file>', 'exactly the packages that `corpgrid environments lock` printed')
    .option('--no-environment', 'use each machine’s own Node, without packages')
    .option('--input <path...>', 'a file or folder besides those that the module imports; repeatable')
    .option('--env <name=value>', 'an environment variable; repeatable', repeated)
    .optionsGroup('Workers:')
    .option('--time <duration>', 'time limit of a turn, such as 90s or 10m (default: 60s)')
    .option('--memory <size>', 'memory limit of a worker, such as 512M (default: 2G)')
    .option('--cpus <n>', 'cores to reserve for a worker (default: 1)')
    .option('--gpus <n>', 'GPUs to reserve for a worker')
    .option('--gpu-memory <size>', 'only GPUs of at least this size, such as 24G')
    .option('--gpu-type <pattern>', 'only GPUs with this in their vendor or name, such as A100; or `integrated`')
    .option('--max-parallel <n>', 'the most workers; a further one starts when messages wait (default: 4)')
    .option('--os <system>', 'the systems that may run it: linux (default), windows, macos or any; repeatable', repeated)
    .option('--power <source>', '`any` also uses machines that run on battery (default: mains)')
    .option('--pool <name>', 'run only on devices of this pool, also in later versions; repeatable', repeated)
    .option('--any-pool', 'drop the pools of the earlier version')
    .option('--trusted', 'run only on trusted devices, also in later versions')
    .option('--no-trusted', 'drop --trusted of the earlier version')
    .option('--priority <n>', 'from -100 to 100, among the jobs of your tenant (default: 0)')
    .optionsGroup('Access (default: none):')
    .option('--allow-host <host:port>', 'a host that it may reach through a proxy (default port: 443); repeatable', repeated)
    .option('--grid-models', 'let it call the grid’s models at OPENAI_BASE_URL, charged to your tenant')
    .option('--mount <name>', 'a folder that agents share, read-only at /data/NAME; repeatable', repeated)
    .option('--secret <name>', 'a secret from `corpgrid secrets`, as the variable of that name; repeatable', repeated)
    .optionsGroup('Options:')
    .option('--tenant <name>', 'with an admin key: deploy for this tenant');
  withGrid(command).action(deploy);
}
