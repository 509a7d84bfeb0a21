import path from 'node:path';

import { readMachine, writeMachine } from '#agent/machine/machine-file.ts';
import { agentCommand } from '#bin/commands/agent/agent-command.ts';
import { nodeService } from '#bin/service/install-service.ts';
import type { ServiceSetup } from '#bin/service/service-commands.ts';
import type { Service } from '#bin/service/service.ts';

import { startFile } from './launchers.ts';

export const serviceFolder = (folder: string): string => path.join(folder, 'service');

/** The options are in machine.json, where the foreground agent finds them too. */
const nodeArguments = (folder: string): string[] => [startFile(folder), 'agent'];

export function machineService(folder: string, node: string): Service {
  return nodeService('agent', serviceFolder(folder), nodeArguments(folder), node);
}

/** `corpgrid service` on a joined machine. Without options, `service install` keeps the saved ones. */
export function machineServiceSetup(folder: string): ServiceSetup {
  return {
    command: agentCommand,
    folder: serviceFolder(folder),
    entry: startFile(folder),
    nodeArguments: () => nodeArguments(folder),
    async save(options) {
      const machine = await readMachine(folder);
      if (machine !== null && options.length > 0) await writeMachine(folder, { ...machine, args: [...options] });
    },
  };
}
