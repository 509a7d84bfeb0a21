import { Command, CommanderError } from 'commander';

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
import { version } from './commands/settings.ts';
import { submitCommand } from './commands/submit-command.ts';
import { tenantCommands } from './commands/tenant-commands.ts';
import { upCommand } from './commands/up-command.ts';
import { usageCommand } from './commands/usage-commands.ts';
import { verifyCommand } from './commands/verify-command.ts';
import { EXIT, exitCodeOf, printError } from './terminal/print.ts';

/** The help shows them in this order. */
const GROUPS: readonly (readonly [heading: string, commands: readonly ((program: Command) => void)[]])[] = [
  ['Run a grid:', [upCommand, agentCommand, doctorCommand, dbCommands]],
  ['Jobs:', [submitCommand, jobCommands, logsCommand, verifyCommand, logCommand]],
  ['Devices:', [deviceCommands]],
  ['Models:', [modelCommands, batchCommands, usageCommand]],
  ['Who may do what:', [adminCommands, tenantCommands]],
  ['Inside:', [actorsCommand, objectCommands]],
];

/** npm runs our scripts in the clone, from whichever folder of it: the files and folders that people name count from where they are. */
function goToCaller(): void {
  const { INIT_CWD: folder, npm_lifecycle_script: script } = process.env;
  if (folder === undefined || script?.startsWith('node bin/launcher/with-node.js bin/corpgrid.ts') !== true) return;
  process.chdir(folder);
  // An agent that we start is told whole paths, and starts also when that folder is gone.
  delete process.env['INIT_CWD'];
}

/** The one command. Exit codes: 0 done, 1 the work failed, 2 wrong usage or bad input, 3 cannot reach the grid, 130 interrupted. */
async function main(): Promise<void> {
  // Whoever reads may have read enough, like `head`: the work goes on, and its exit code still counts.
  for (const stream of [process.stdout, process.stderr]) {
    stream.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code !== 'EPIPE') throw error;
    });
  }
  const program = new Command('corpgrid')
    .description('one trusted cluster out of a company’s own machines')
    .version(version())
    .showHelpAfterError('(--help shows what there is)')
    // What stands behind a command is the command's: `agent` and `agent pause` both have a `--state`.
    .enablePositionalOptions()
    .hook('preAction', goToCaller)
    .exitOverride();
  for (const [heading, commands] of GROUPS) {
    program.commandsGroup(heading);
    for (const add of commands) add(program);
  }
  // Subcommands take over only the settings that exist when they are made.
  for (const command of program.commands) for (const inner of [command, ...command.commands]) inner.exitOverride();

  try {
    await program.parseAsync(process.argv);
  } catch (error) {
    if (error instanceof CommanderError) {
      process.exitCode = error.exitCode === 0 ? EXIT.done : EXIT.usage;
      return;
    }
    printError(error);
    process.exitCode = exitCodeOf(error);
  }
}

await main();
