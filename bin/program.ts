import { Command } from 'commander';

import { version } from '#runtime/programs/locations.js';

import { warnOfSettings } from './advice/doubtful-settings.ts';
import { refuseNoun, withMeantCommand } from './advice/meant-command.ts';
import { refuseUrls } from './terminal/refuse-urls.ts';

/** The top-level commands that one module adds, and the import of the function that adds them. */
export type CommandModule = readonly [names: string, load: (table: CommandTable) => Promise<(program: Command) => void>];
/** The modules of the commands, keyed by their headings in the help. */
export type CommandTable = Readonly<Record<string, readonly CommandModule[]>>;

/**
 * The help shows the commands in this order. A call of the CLI loads only the module of its command, and that module imports
 * what is slow to load (a database driver, an engine) inside its action.
 */
export const COMMANDS: CommandTable = {
  'Run a grid:': [
    ['up', async () => (await import('./commands/coordinator/up-command.ts')).upCommand],
    ['agent', async () => (await import('./commands/agent/agent-command.ts')).agentCommand],
    ['service', async () => (await import('./commands/agent/service-command.ts')).serviceCommand],
    ['doctor', async () => (await import('./commands/doctor-command.ts')).doctorCommand],
    ['engines', async () => (await import('./commands/agent/engine-commands.ts')).engineCommands],
    ['db', async () => (await import('./commands/coordinator/db-commands.ts')).dbCommands],
  ],
  'Jobs:': [
    ['run', async () => (await import('./commands/jobs/run-command.ts')).runCommand],
    ['submit', async () => (await import('./commands/jobs/submit-command.ts')).submitCommand],
    ['schedules', async () => (await import('./commands/jobs/schedule-commands.ts')).scheduleCommands],
    ['jobs results retry cancel pause resume delete', async () => (await import('./commands/jobs/job-commands.ts')).jobCommands],
    ['erase erasures', async () => (await import('./commands/admin/erasure-commands.ts')).erasureCommands],
    ['notices', async () => (await import('./commands/jobs/notice-commands.ts')).noticeCommands],
    ['logs', async () => (await import('./commands/jobs/logs-command.ts')).logsCommand],
    ['exec', async () => (await import('./commands/jobs/exec-command.ts')).execCommand],
    ['environments builders', async () => (await import('./commands/jobs/environment-commands.ts')).environmentCommands],
    ['verify', async () => (await import('./commands/jobs/verify-command.ts')).verifyCommand],
    ['log', async () => (await import('./commands/admin/log-command.ts')).logCommand],
  ],
  'Entities:': [
    ['deploy', async () => (await import('./commands/deployments/deploy-command.ts')).deployCommand],
    ['deployments', async () => (await import('./commands/deployments/deployment-commands.ts')).deploymentCommands],
  ],
  'Devices:': [
    ['devices cluster pardon drain undrain revoke', async () => (await import('./commands/admin/device-commands.ts')).deviceCommands],
    ['pools', async () => (await import('./commands/admin/pool-commands.ts')).poolCommands],
    ['trust', async () => (await import('./commands/admin/trust-command.ts')).trustCommand],
    ['release update', async () => (await import('./commands/agent/update-commands.ts')).updateCommands],
  ],
  'Models:': [
    ['chat', async () => (await import('./commands/models/chat-command.ts')).chatCommand],
    ['proxy', async () => (await import('./commands/models/proxy-command.ts')).proxyCommand],
    ['transcribe', async () => (await import('./commands/models/transcribe-command.ts')).transcribeCommand],
    ['models', async () => (await import('./commands/models/model-commands.ts')).modelCommands],
    ['batches', async () => (await import('./commands/jobs/batch-commands.ts')).batchCommands],
    ['usage', async () => (await import('./commands/admin/usage-commands.ts')).usageCommand],
    ['prices', async () => (await import('./commands/admin/prices-command.ts')).pricesCommand],
  ],
  'Access control:': [
    ['keys tokens', async () => (await import('./commands/admin/admin-commands.ts')).adminCommands],
    ['login logout whoami', async () => (await import('./commands/login-commands.ts')).loginCommands],
    ['events', async () => (await import('./commands/admin/events-command.ts')).eventsCommand],
    ['secrets', async () => (await import('./commands/admin/secret-commands.ts')).secretCommands],
    ['tenants', async () => (await import('./commands/admin/tenant-commands.ts')).tenantCommands],
    ['resources', async () => (await import('./commands/admin/resource-commands.ts')).resourceCommands],
  ],
  'Diagnostics:': [
    ['actors', async () => (await import('./commands/admin/actors-command.ts')).actorsCommand],
    ['objects', async () => (await import('./commands/admin/object-commands.ts')).objectCommands],
  ],
  'Shell:': [['completion', loadCompletion]],
};

const EVERYDAY = `Everyday commands:
  run -- COMMAND   run a command on the grid, once for each file, row or index
  jobs [JOB]       list the jobs, or show one
  logs JOB -f      follow what a job prints
  results JOB      get the outputs of a job
  chat MODEL       chat with a model

Example: count the errors in every log file, on as many machines as are free
  corpgrid run --each 'logs/*.log' -- sh -c 'grep ERROR {file} | wc -l'
`;

async function loadCompletion(table: CommandTable): Promise<(program: Command) => void> {
  const { completionCommand } = await import('./commands/completion-command.ts');
  return (program) => completionCommand(program, () => createProgram(undefined, table));
}

/** npm runs scripts in the root of the clone, but the user's paths are relative to the user's directory. */
function changeToCallerDirectory(): void {
  const { INIT_CWD: folder, npm_lifecycle_script: script } = process.env;
  if (folder === undefined || script?.startsWith('node bin/launcher/with-node.js bin/corpgrid.ts') !== true) return;
  process.chdir(folder);
  // A local agent receives absolute paths, and must start even if that directory is gone.
  delete process.env['INIT_CWD'];
}

/**
 * The command tree of the CLI. `npm run docs` generates its reference from it.
 *
 * @param first the first argument of a call. If it names a command, the tree has only the commands of that command's module.
 */
export async function createProgram(first?: string, table = COMMANDS): Promise<Command> {
  const program: Command = new Command('corpgrid')
    .description('turn a company’s own machines into one trusted cluster')
    .version(version())
    .showHelpAfterError('(use --help for usage)')
    // Options after a command belong to that command: `agent` and `agent pause` both have a `--state`.
    .enablePositionalOptions()
    .configureOutput({ outputError: (text, write) => write(withMeantCommand(text, program)) })
    .hook('preAction', (_program, command) => refuseNoun(command))
    .hook('preAction', changeToCallerDirectory)
    .hook('preAction', (_program, command) => refuseUrls(command))
    .hook('preAction', (_, called) => warnOfSettings(called))
    .exitOverride();
  if (first === '--version') return program;
  const all = Object.entries(table).flatMap(([heading, modules]) => modules.map(([names, load]) => ({ heading, names, load })));
  const named = all.filter(({ names }) => names.split(' ').some((name) => name === first));
  const loaded = await Promise.all(
    (named.length > 0 ? named : all).map(async ({ heading, load }) => ({ heading, add: await load(table) })),
  );
  for (const { heading, add } of loaded) add(program.commandsGroup(heading));
  if (program.commands.some((command) => command.name() === 'run')) program.addHelpText('before', EVERYDAY);
  // Subcommands inherit only the settings that exist when they are created.
  for (const command of program.commands) for (const inner of [command, ...command.commands]) inner.exitOverride();
  return program;
}
