import path from 'node:path';

import type { Command } from 'commander';

import { type CommandModule, COMMANDS, type CommandTable, createProgram } from '#bin/program.ts';
import { runCli } from '#bin/terminal/run-cli.ts';
import { trustSystemAuthorities } from '#runtime/net/system-authorities.ts';
import { INSTALL_FOLDER, MACHINE_FOLDER } from '#runtime/programs/locations.js';

import { doctorCommand } from './doctor-command.ts';
import type { InstallOptions } from './install-cli.ts';
import type { JoinOptions } from './join.ts';
import { leftOutCommands } from './left-out-commands.ts';

function addJoinCommand(program: Command): void {
  program
    .command('join')
    .description('install this agent package; the join script calls this')
    .argument('[options...]', 'options of `corpgrid agent`')
    .requiredOption('--staging <dir>', 'the folder with the downloads')
    .requiredOption('--grid-key <key>', 'the public key of the grid')
    .option('--updates <key>', 'accept updates that are signed by this release key')
    .option('--no-service', 'run the agent in the foreground, and install no service')
    .allowUnknownOption()
    .action(async (args: string[], options: JoinOptions) => (await import('./join.ts')).join(args, options));
}

function addLoginCommand(program: Command): void {
  program
    .command('login')
    .description('install this package as the CLI, and log in; the join script calls this')
    .requiredOption('--staging <dir>', 'the folder with the downloads')
    .requiredOption('--grid-key <key>', 'the public key of the grid')
    .requiredOption('--url <url>', 'URL of the grid')
    .requiredOption('--code <code>', 'login code; with --sso, a download token')
    .option('--pin <pin>', 'pin of the grid’s TLS certificate')
    .option('--sso', 'sign in through the identity provider instead of with the code')
    .action(async (options: InstallOptions) => (await import('./install-cli.ts')).installCli(options));
}

function addOwnCommands(program: Command, folder: string): void {
  doctorCommand(program);
  const uninstall = program.command('uninstall');
  if (folder === MACHINE_FOLDER) {
    uninstall
      .description('remove the service, the agent, its key and all its files from this machine')
      .action(async () => (await import('./uninstall.ts')).uninstall(folder));
  } else uninstall.description('remove this CLI').action(async () => (await import('./uninstall.ts')).uninstallCli(folder));
}

async function loadService(folder: string): Promise<(program: Command) => void> {
  const { addServiceCommands } = await import('#bin/service/service-commands.ts');
  const { proxyServiceSetup } = await import('#bin/commands/models/proxy-service.ts');
  const { machineServiceSetup } = await import('./machine-service.ts');
  const { proxyServiceFolder, recordProxyNode } = await import('./proxy-service-files.ts');
  const { startFile } = await import('./launchers.ts');
  const proxy = {
    ...proxyServiceSetup(startFile(folder), proxyServiceFolder(folder)),
    save: () => recordProxyNode(folder, process.execPath),
  };
  return (program) => addServiceCommands(program, { ...(folder === MACHINE_FOLDER && { agent: machineServiceSetup(folder) }), proxy });
}

/** All commands of the CLI, except those that run a coordinator. Only a joined machine has an agent's service. */
function commandsOf(folder: string): CommandTable {
  const { 'Run a grid:': local = [], ...others } = COMMANDS;
  const own: CommandModule[] = [
    ...local.filter(([names]) => names === 'agent' || names === 'engines'),
    ['doctor uninstall', () => Promise.resolve((program) => addOwnCommands(program, folder))],
    ['service', () => loadService(folder)],
    leftOutCommands('up db'),
  ];
  return { 'This machine:': own, ...others };
}

/** The commands of a package that runs from the join script's downloads. */
const INSTALLERS: CommandTable = {
  'Install:': [
    ['join', () => Promise.resolve(addJoinCommand)],
    ['login', () => Promise.resolve(addLoginCommand)],
  ],
};

/** `corpgrid agent` runs with the options of the join line. `agent --check` gets all its options from its caller. */
async function withSavedOptions(folder: string, args: readonly string[]): Promise<readonly string[]> {
  const [command, ...rest] = args;
  if (command !== 'agent' || rest[0]?.startsWith('-') === false || rest.includes('--check')) return args;
  const { readMachine } = await import('#agent/machine/machine-file.ts');
  return [command, ...((await readMachine(folder))?.args ?? []), ...rest];
}

/**
 * Whether to load the system's certificate authorities. That takes time and memory, so it is skipped if the grid's certificate is pinned.
 * While the machine is joining, the pin is in the arguments instead of the state folder.
 */
async function needsAuthorities(folder: string, args: readonly string[]): Promise<boolean> {
  if (!['agent', 'engines', 'doctor', 'service'].includes(args[0] ?? '')) return false;
  if (args.some((arg) => arg.startsWith('--pin='))) return args.includes('--pin=none');
  const { readMembership } = await import('#agent/state/enrol.ts');
  const membership = await readMembership(path.join(folder, 'state')).catch(() => null);
  return membership?.url.startsWith('https:') === true && membership.pin === undefined;
}

export function runMachineCli(): Promise<void> {
  const args = process.argv.slice(2);
  return runCli(async () => {
    const program = await createProgram(args[0], INSTALL_FOLDER === null ? INSTALLERS : commandsOf(INSTALL_FOLDER));
    if (MACHINE_FOLDER !== null && (await needsAuthorities(MACHINE_FOLDER, args))) trustSystemAuthorities();
    await program.parseAsync(MACHINE_FOLDER === null ? args : await withSavedOptions(MACHINE_FOLDER, args), { from: 'user' });
  });
}
