import { existsSync } from 'node:fs';
import { connect } from 'node:net';
import path from 'node:path';
import { json } from 'node:stream/consumers';

import { z } from 'zod';

import { note, shown } from '#bin/terminal/print.ts';
import { MACHINE_SETTINGS, type MachineLimits } from '#contract/agent/machine-limits.ts';
import { settingsAfter } from '#contract/setting.ts';
import { GridError, messageOf } from '#runtime/errors.ts';
import { WIN } from '#runtime/os/windows/declarations.ts';
import { askPipe } from '#runtime/os/windows/pipes.ts';
import { ownsSystemFolder, SYSTEM_FOLDER } from '#runtime/programs/locations.js';

import { changeOf, optionOf } from '../setting-options.ts';

/** What the CLI knows about the agent of a system package, which runs as a user of its own (deploy/debian, deploy/windows). */

const isWindows = process.platform === 'win32';

/** The name of the service, and of its account. */
export const SERVICE = 'corpgrid-agent';
export const CONFIGURATION_FILE = isWindows ? path.join(SYSTEM_FOLDER, '..', 'settings', 'agent.conf') : '/etc/corpgrid/agent.conf';
/** On Windows, which has no journal. */
export const SERVICE_LOG = path.join(SYSTEM_FOLDER, 'service.log');
/** For hints: where an admin sees the service's problems, and how to restart it. */
export const SERVICE_STATUS = isWindows ? SERVICE_LOG : `\`sudo systemctl status ${SERVICE}\``;
export const RESTART_SERVICE = isWindows ? `\`Restart-Service ${SERVICE}\`` : `\`sudo systemctl restart ${SERVICE}\``;
export const CONTROL_SOCKET = isWindows ? `\\\\.\\pipe\\${SERVICE}` : '/run/corpgrid-agent.socket';
/** On Windows: runs `doctor` and `engines` as the service, for administrators only. */
export const ADMIN_PIPE = `${CONTROL_SOCKET}-admin`;
export const COMMAND_MS = 600_000;
/** The exit code of `enrol` after which the agent stays stopped, and the service does not try again. */
export const WAITS_FOR_ADMIN = 78;

const ControlReply = z.object({ code: z.int(), stdout: z.string(), stderr: z.string() });
export type ControlReply = z.infer<typeof ControlReply>;

/** The limits in the configuration file. @throws GridError BAD_CONFIGURATION */
export function adminLimitsOf(environment: NodeJS.ProcessEnv): MachineLimits {
  let limits: MachineLimits = { ownerAny: 'forbid' };
  for (const setting of Object.values(MACHINE_SETTINGS)) {
    const option = optionOf(setting);
    const { variable } = setting;
    try {
      if (environment[variable]) limits = settingsAfter(limits, changeOf(MACHINE_SETTINGS, { [option]: environment[variable] }));
    } catch (cause) {
      const comment = environment[variable]?.includes('#') === true ? '; a comment needs a line of its own' : '';
      throw new GridError('BAD_CONFIGURATION', messageOf(cause), {
        path: variable,
        fix: `correct it in ${CONFIGURATION_FILE}${comment}`,
        cause,
      });
    }
  }
  return limits;
}

/** Whether the package's agent is installed, and this user can reach it only through the control socket. */
export function hasSystemAgent(): boolean {
  return process.platform !== 'darwin' && existsSync(SYSTEM_FOLDER) && !ownsSystemFolder();
}

/** Sends a request to the service, and repeats the output and the exit code of the command that it has run. */
export async function askService(address: string, request: object): Promise<void> {
  const text = JSON.stringify(request);
  const reply = await (isWindows ? askPipe(address, text, COMMAND_MS).then<unknown>(JSON.parse) : json(connect(address).end(text)))
    .then((value) => ControlReply.parse(value))
    .catch((cause: Error & { code?: unknown }) => {
      if (cause.code === 'EACCES') throw new GridError('FORBIDDEN', `the admin has not given you access to ${address}`, { cause });
      if (cause.code === WIN.ERROR_ACCESS_DENIED) {
        throw new GridError('FORBIDDEN', 'this command needs an administrator', { fix: 'run it in an elevated terminal', cause });
      }
      const fix = `try again, or ask the admin to check \`${isWindows ? `Get-Service ${SERVICE}` : `systemctl status ${SERVICE}-control.socket`}\``;
      throw new GridError('CONFLICT', `the agent of this machine does not answer at ${address}`, { fix, cause });
    });
  process.stdout.write(shown(reply.stdout));
  process.stderr.write(shown(reply.stderr));
  process.exitCode = reply.code;
}

/** Has the service's user run a command of `corpgrid agent`. */
export async function askSystemAgent(command: string, options: object): Promise<void> {
  await askService(CONTROL_SOCKET, { ...options, command });
  if (command === 'set' && process.getuid?.() === 0) {
    note(`the machine's user can change what \`agent set\` sets; the admin's limits are in ${CONFIGURATION_FILE}`);
  }
}
