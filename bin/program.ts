import { Command } from 'commander';

import { actorsCommand } from './commands/actors-command.ts';
import { adminCommands } from './commands/admin-commands.ts';
import { agentCommand } from './commands/agent-command.ts';
import { batchCommands } from './commands/batch-commands.ts';
import { dbCommands } from './commands/db-commands.ts';
import { deviceCommands } from './commands/device-commands.ts';
import { doctorCommand } from './commands/doctor-command.ts';
import { jobCommands } from './commands/job-commands.ts';
import { logCommand } from './commands/log-command.ts';
import { logsCommand } from './commands/logs-command.ts';
import { modelCommands } from './commands/model-commands.ts';
import { objectCommands } from './commands/object-commands.ts';
import { runCommand } from './commands/run-command.ts';
import { version } from './commands/settings.ts';
import { submitCommand } from './commands/submit-command.ts';
import { tenantCommands } from './commands/tenant-commands.ts';
import { upCommand } from './commands/up-command.ts';
import { usageCommand } from './commands/usage-commands.ts';
import { verifyCommand } from './commands/verify-command.ts';

/** The help shows them in this order. */
const GROUPS: readonly (readonly [heading: string, commands: readonly ((program: Command) => void)[]])[] = [
  ['Run a grid:', [upCommand, agentCommand, doctorCommand, dbCommands]],
  ['Jobs:', [runCommand, submitCommand, jobCommands, logsCommand, verifyCommand, logCommand]],
  ['Devices:', [deviceCommands]],
  ['Models:', [modelCommands, batchCommands, usageCommand]],
  ['Access control:', [adminCommands, tenantCommands]],
  ['Diagnostics:', [actorsCommand, objectCommands]],
];

/** npm runs scripts in the root of the clone, but the user's paths are relative to the user's directory. */
function goToCaller(): void {
  const { INIT_CWD: folder, npm_lifecycle_script: script } = process.env;
  if (folder === undefined || script?.startsWith('node bin/launcher/with-node.js bin/corpgrid.ts') !== true) return;
  process.chdir(folder);
  // A local agent receives absolute paths, and must start even if that directory is gone.
  delete process.env['INIT_CWD'];
}

/** The command tree of the CLI. `npm run docs` generates its reference from it. */
export function createProgram(): Command {
  const program = new Command('corpgrid')
    .description('turn a company’s own machines into one trusted cluster')
    .version(version())
    .showHelpAfterError('(use --help for usage)')
    // Options after a command belong to that command: `agent` and `agent pause` both have a `--state`.
    .enablePositionalOptions()
    .hook('preAction', goToCaller)
    .exitOverride();
  for (const [heading, commands] of GROUPS) {
    program.commandsGroup(heading);
    for (const add of commands) add(program);
  }
  // Subcommands inherit only the settings that exist when they are created.
  for (const command of program.commands) for (const inner of [command, ...command.commands]) inner.exitOverride();
  return program;
}
