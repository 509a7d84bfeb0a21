import { readdir } from 'node:fs/promises';
import path from 'node:path';

import type { Command } from 'commander';

import { ADMIN_PIPE, askService, RESTART_SERVICE, SERVICE } from '#bin/commands/agent/system-agent.ts';
import { COMMANDS, type CommandTable, createProgram } from '#bin/program.ts';
import { runCli } from '#bin/terminal/run-cli.ts';
import { GridError } from '#runtime/errors.ts';
import { trustSystemAuthorities } from '#runtime/net/system-authorities.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';
import { CACHE_FOLDER, ownsSystemFolder } from '#runtime/programs/locations.js';

import { doctorCommand } from '../doctor-command.ts';
import { leftOutCommands } from '../left-out-commands.ts';

/** The CLI of the Debian package and of the MSI (deploy/debian, deploy/windows, docs/operate/roll-out.md). */

const isWindows = process.platform === 'win32';

const { 'Run a grid:': LOCAL = [], ...OTHERS } = COMMANDS;
const FOR_USERS: CommandTable = {
  'This machine:': [
    ...LOCAL.filter(([names]) => names === 'agent' || names === 'engines'),
    ['doctor', () => Promise.resolve(doctorCommand)],
    leftOutCommands('up db service'),
  ],
  ...OTHERS,
};

/** What the package's services and its installer run. The help does not show it. */
function addUnitCommands(program: Command): void {
  program
    .command('enrol')
    .argument('[options...]')
    .action(async (args: string[]) => (await import('./enrol-machine.ts')).enrolMachine(args));
  program.command('control').action(async () => (await import('./serve-control.ts')).serveControl());
  if (!isWindows) return;
  program.command('windows-service').action(async () => (await import('./windows/service.ts')).runService());
  program
    .command('msi')
    .arguments('<step> [value]')
    .action(async (step: string, value = '') => (await import('./windows/installer-steps.ts')).runStep(step, value as string));
}
const UNIT_COMMANDS = ['enrol', 'control', ...(isWindows ? ['windows-service', 'msi'] : [])];
const FOR_UNITS: CommandTable = { 'Units:': [[UNIT_COMMANDS.join(' '), () => Promise.resolve(addUnitCommands)]] };

/** An upgrade may bring other versions of the engines. */
async function removeOldEngines(): Promise<void> {
  const { engineFolder, ENGINES } = await import('#agent/engines/engines.ts');
  const folder = path.join(CACHE_FOLDER, 'engines');
  const found = (await readdir(folder).catch(() => [])).map((name) => path.join(folder, name));
  for (const each of found) if (!ENGINES.map(engineFolder).includes(each)) await removeTree(each);
}

/** For the commands that open the agent's folders. When root calls `doctor` or `engines`, the launcher runs them as the service's user. */
async function prepareAgentCommand(name: string): Promise<void> {
  if (!ownsSystemFolder()) {
    if (name !== 'agent') throw new GridError('FORBIDDEN', 'this command needs root', { fix: 'run it with sudo' });
    throw new GridError('FORBIDDEN', `the service ${SERVICE} already runs the agent of this machine`, {
      fix: `\`corpgrid agent status\` shows its state, and ${RESTART_SERVICE} starts it`,
    });
  }
  if ((process.env['CORPGRID_PIN'] || 'none') === 'none') trustSystemAuthorities();
  if (name === 'agent') await removeOldEngines();
}

export function runSystemCli(): Promise<void> {
  const args = process.argv.slice(2);
  const [first = ''] = args;
  return runCli(async () => {
    // On Windows the service runs these commands under its account. The Debian package's launcher uses systemd-run for that.
    const needsService = ['doctor', 'engines'].includes(first) && !args.includes('--help') && !args.includes('-h');
    if (isWindows && needsService && !ownsSystemFolder()) return askService(ADMIN_PIPE, args);
    const program = await createProgram(first, UNIT_COMMANDS.includes(first) ? FOR_UNITS : FOR_USERS);
    program.hook('preAction', async (_, called) => {
      // Not `agent status` and its siblings, which reach the agent through its control socket.
      const name = called.parent?.name() === 'engines' ? 'engines' : called.name();
      if (['agent', 'doctor', 'engines'].includes(name)) await prepareAgentCommand(name);
    });
    await program.parseAsync();
  });
}
