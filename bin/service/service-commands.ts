import { Argument, type Command } from 'commander';

import { CLI } from '#bin/terminal/cli-name.ts';
import { EXIT, note, print, printJson, printTable } from '#bin/terminal/print.ts';
import { CONNECT_SECONDS } from '#contract/agent/agent-update.ts';

import { checkAgent } from './check-agent.ts';
import {
  checkService,
  installService,
  nodeService,
  refuseForeignService,
  serviceManager,
  uninstallService,
  whileStopped,
} from './install-service.ts';
import { argumentsExcept, type GivenOptions, parseOptionsOf, textOption } from './service-arguments.ts';
import type { ServiceRole } from './service.ts';

/** How one installation of CorpGrid runs a role as a service. */
export interface ServiceSetup {
  /** Defines the command whose options `service install` takes. */
  readonly command: (program: Command) => void;
  /** For the service's environment file and log. */
  readonly folder: string;
  /** The CLI, for checking that an agent connects. */
  readonly entry: string;
  /** The arguments of Node for the command with these options. */
  readonly nodeArguments: (options: readonly string[]) => string[];
  /** Checks the options before anything is installed. */
  readonly check?: (given: GivenOptions) => Promise<void>;
  /** Stores what the installation must know about the service, such as options that the arguments of Node do not contain. */
  readonly save?: (options: readonly string[]) => Promise<void>;
}

/** The agent saves these options at its first start. The token must not be stored. */
export const ENROLMENT_OPTIONS = ['--url', '--pin', '--token', '--name', '--owner-any'];

interface Flags {
  readonly json?: boolean;
  readonly print?: boolean;
}

/** Enrols the machine, and checks the options, before they go into a service. */
export function checkAgentOptions(entry: string, given: GivenOptions, signal?: AbortSignal): Promise<string> {
  const args = argumentsExcept(given, '--token');
  const token = textOption(given, '--token');
  return checkAgent({ entry, args, token, timeoutMs: CONNECT_SECONDS.default * 1_000, onInstalling: note, ...(signal && { signal }) });
}

async function install(role: ServiceRole, setup: ServiceSetup, args: readonly string[], flags: Flags): Promise<void> {
  const manager = serviceManager();
  const given = parseOptionsOf(setup.command, args);
  const options = argumentsExcept(given, ...(role === 'agent' ? ENROLMENT_OPTIONS : []));
  const service = nodeService(role, setup.folder, setup.nodeArguments(options));
  const definition = manager.render(service);
  if (flags.print === true) return flags.json === true ? printJson({ role, text: definition }) : void process.stdout.write(definition);
  checkService(manager, service);
  await setup.check?.(given);
  await manager.check();
  await refuseForeignService(manager, role, setup.folder);
  const replace = async (): Promise<string[]> => {
    if (role === 'agent') for (const line of (await checkAgentOptions(setup.entry, given)).split('\n').slice(1)) note(line);
    await setup.save?.(options);
    return installService(manager, service);
  };
  const notes = await (role === 'agent' ? whileStopped(manager, role, replace) : replace());
  if (role === 'coordinator') notes.push(`it stores an admin key for your commands; \`${CLI} keys recover\` creates another`);
  const status = await manager.status(role);
  if (flags.json === true) return printJson({ role, ...status, notes });
  print([`installed and started ${status.definition}`, ...notes].join('\n  '));
}

/** Adds `corpgrid service` for the roles that an installation can run. */
export function addServiceCommands(program: Command, setups: Partial<Record<ServiceRole, ServiceSetup>>): void {
  const roles = Object.keys(setups) as ServiceRole[];
  const roleArgument = (name: string): Argument => new Argument(name, roles.join(' or ')).choices(roles);
  const setupOf = (role: ServiceRole): ServiceSetup => setups[role] as ServiceSetup;
  const service = program
    .command('service')
    .description('run an agent, a coordinator or the model proxy as a service of the operating system');
  service
    .command('install')
    .addArgument(roleArgument('<role>'))
    .argument('[options...]', 'options of `corpgrid agent`, `corpgrid up` or `corpgrid proxy`')
    .description('install or replace a service, and start it: a systemd unit, a LaunchAgent or a Windows logon task')
    .option('--print', 'print the service’s definition, and install nothing')
    .option('--json', 'print one JSON document')
    .allowUnknownOption()
    .action((role: ServiceRole, args: string[], flags: Flags) => install(role, setupOf(role), args, flags));
  service
    .command('uninstall')
    .addArgument(roleArgument('<role>'))
    .description('stop a service and remove it; its data or state folder stays')
    .option('--json', 'print one JSON document')
    .action(async (role: ServiceRole, { json }: Flags) => {
      const removed = await uninstallService(serviceManager(), role, setupOf(role).folder);
      if (json === true) printJson({ role, removed });
      else print(removed ? `removed the ${role} service` : `no ${role} service is installed`);
    });
  service
    .command('status')
    .addArgument(roleArgument('[role]'))
    .description('show whether the services are installed and running; exits with 1 if the named one is not running')
    .option('--json', 'print one JSON document')
    .action(async (named: ServiceRole | undefined, { json }: Flags) => {
      const manager = serviceManager();
      const all = await Promise.all(
        (named === undefined ? roles : [named]).map(async (role) => ({ role, ...(await manager.status(role)) })),
      );
      if (named !== undefined && all[0]?.running !== true) process.exitCode = EXIT.failed;
      if (json === true) return printJson(named === undefined ? all : all[0]);
      printTable(
        ['SERVICE', 'STATE', 'DEFINITION'],
        all.map(({ role, installed, running, definition }) =>
          installed ? [role, running ? 'running' : 'stopped', definition] : [role, 'not installed', null],
        ),
      );
    });
}
