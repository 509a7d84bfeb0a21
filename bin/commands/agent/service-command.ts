import path from 'node:path';
import { fileURLToPath } from 'node:url';

import type { Command } from 'commander';

import { userFolder } from '#bin/service/install-service.ts';
import { addServiceCommands, type ServiceSetup } from '#bin/service/service-commands.ts';

import { nodeFlags } from '../../launcher/node-flags.js';
import { agentCommand } from './agent-command.ts';
import { proxyServiceSetup } from '../models/proxy-service.ts';
import { DATA_FOLDER, STATE_FOLDER } from '../settings.ts';
import { upCommand } from '../coordinator/up-command.ts';

const ENTRY = fileURLToPath(new URL('../../corpgrid.ts', import.meta.url));

/** The service runs the CLI without the launcher's process. The folder is named because its default depends on the environment. */
function setup(role: string, name: string, command: ServiceSetup['command'], [flag, folder]: [string, string]): ServiceSetup {
  return {
    command,
    folder: path.join(userFolder(), `${role}-service`),
    entry: ENTRY,
    nodeArguments(options) {
      const isNamed = options.some((option) => option.startsWith(`${flag}=`));
      return [...nodeFlags([name]), ENTRY, name, ...(isNamed ? [] : [`${flag}=${folder}`]), ...options];
    },
  };
}

/** `corpgrid service` in a clone or the npm package. */
export function serviceCommand(program: Command): void {
  addServiceCommands(program, {
    agent: setup('agent', 'agent', agentCommand, ['--state', STATE_FOLDER]),
    coordinator: setup('coordinator', 'up', upCommand, ['--data', DATA_FOLDER]),
    proxy: proxyServiceSetup(ENTRY, path.join(userFolder(), 'proxy-service')),
  });
}
