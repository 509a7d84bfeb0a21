import { existsSync } from 'node:fs';
import { mkdir, writeFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import path from 'node:path';

import { readLimits } from '#agent/control/limits-file.ts';
import { type Machine, readMachine, writeMachine } from '#agent/machine/machine-file.ts';
import { readMembership } from '#agent/state/enrol.ts';
import { agentCommand } from '#bin/commands/agent/agent-command.ts';
import { checkReleaseKey } from '#bin/commands/agent/release-key.ts';
import { confirmConnection } from '#bin/service/confirm-connection.ts';
import {
  checkService,
  installService,
  refuseForeignService,
  serviceManager,
  uninstallService,
  userFolder,
  whileStopped,
} from '#bin/service/install-service.ts';
import { argumentsExcept, type GivenOptions, parseOptionsOf } from '#bin/service/service-arguments.ts';
import { checkAgentOptions, ENROLMENT_OPTIONS } from '#bin/service/service-commands.ts';
import type { ServiceManager } from '#bin/service/service.ts';
import { commandAt } from '#bin/terminal/cli-name.ts';
import { print } from '#bin/terminal/print.ts';
import { GridError } from '#runtime/errors.ts';
import { removeEmptyFolders } from '#runtime/os/remove-empty-folders.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';

import { type Downloads, installNode, installRelease } from './install-downloads.ts';
import { commandFile, writeCommand, writeStartFile } from './launchers.ts';
import { machineService, serviceFolder } from './machine-service.ts';

export interface JoinOptions extends Downloads {
  readonly updates?: string;
  readonly service: boolean;
}

/**
 * The last step of the join script: installs the downloaded package, enrols the machine and starts its service. On a machine that has
 * joined before, it replaces the agent and its options, and keeps the device. Nothing is changed unless the new agent connects.
 */
export async function join(args: readonly string[], options: JoinOptions): Promise<void> {
  const folder = path.join(userFolder(), 'machine');
  // The machine's user has priority over every job, unless the line or an earlier choice on this machine says otherwise.
  const ownerAny = (await readLimits(path.join(folder, 'state')))?.ownerAny ?? 'forbid';
  // A line without a pin also removes the pin of an earlier line.
  const given = parseOptionsOf(agentCommand, ['--pin', 'none', '--owner-any', ownerAny, ...args]);
  const known = await readMachine(folder);
  refuseBadOptions(options, given, known, folder);
  const manager = serviceManager();
  const hasService = options.service || existsSync(serviceFolder(folder));
  if (options.service) await requireServiceManager(manager, folder);

  const interrupted = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => interrupted.abort());
  const created: string[] = existsSync(folder) ? [] : [folder];
  let connected: string;
  let node: string;
  try {
    await mkdir(path.dirname(folder), { recursive: true });
    await mkdir(path.join(folder, 'releases'), { recursive: true, mode: 0o700 });
    await writeStartFile(folder);
    node = await installNode(folder, options.staging, created);
    if (options.service) checkService(manager, machineService(folder, node));
    const release = await installRelease(folder, options, known, created);
    const enrol = async (): Promise<string> => {
      const line = await checkAgentOptions(path.join(folder, release.entry), given, interrupted.signal);
      await requireGridKey(folder, options.gridKey);
      const saved = argumentsExcept(given, ...ENROLMENT_OPTIONS);
      const opted = options.updates === undefined ? {} : { releaseKey: options.updates };
      await writeMachine(folder, { ...release, ...opted, gridKey: options.gridKey, args: saved });
      return line;
    };
    connected = await (hasService ? whileStopped(manager, 'agent', enrol) : enrol());
  } catch (error) {
    for (const each of created) await removeTree(each);
    await removeEmptyFolders(path.dirname(folder), homedir());
    throw error;
  }

  const command = commandAt(await writeCommand(folder, node));
  print(connected);
  print(`  installed in ${folder}; \`${command} uninstall\` removes everything`);
  print(`  ${options.updates === undefined ? 'it accepts no updates' : `it accepts updates that are signed by ${options.updates}`}`);
  if (options.service) {
    const notes = await installService(manager, machineService(folder, node)).catch((cause: Error) => {
      // The token is spent, so the device and its key are kept.
      const fix = `run \`${command} service install agent\` again, or \`${command} agent\` in the foreground`;
      throw new GridError('CONFLICT', `the machine has joined, but its service was not started: ${cause.message}`, { fix, cause });
    });
    for (const line of [...notes, ...(await confirmConnection(path.join(folder, 'state')))]) print(`  ${line}`);
    return;
  }
  if (hasService) await uninstallService(manager, 'agent', serviceFolder(folder));
  // This file tells the join script which command to run in the foreground.
  await writeFile(path.join(options.staging, 'foreground'), commandFile(folder));
}

function refuseBadOptions({ gridKey, updates }: JoinOptions, given: GivenOptions, known: Machine | null, folder: string): void {
  checkReleaseKey(updates);
  if (given.has('--state')) {
    const fix = 'on Linux, set XDG_DATA_HOME to install the whole agent in another place';
    throw new GridError('BAD_CONFIGURATION', 'the state folder of a joined machine cannot be changed', { path: '--state', fix });
  }
  if (known !== null && known.gridKey !== gridKey) {
    throw new GridError('CONFLICT', 'this machine has joined another grid', {
      fix: `run \`${commandAt(commandFile(folder))} uninstall\` first`,
    });
  }
}

async function requireServiceManager(manager: ServiceManager, folder: string): Promise<void> {
  await manager.check().catch((cause: GridError) => {
    const fix = [cause.fix, 'append --no-service to run the agent in the foreground'].filter((each) => each !== undefined).join('; or ');
    throw new GridError(cause.code, cause.message, { fix, cause });
  });
  await refuseForeignService(manager, 'agent', serviceFolder(folder));
}

/** The agent has checked that the coordinator holds the key that it enrolled with. */
async function requireGridKey(folder: string, gridKey: string): Promise<void> {
  const found = (await readMembership(path.join(folder, 'state')))?.gridKey;
  if (found !== gridKey)
    throw new GridError('CONFLICT', `the coordinator has the grid key ${found}, not ${gridKey}`, { path: '--grid-key' });
}
