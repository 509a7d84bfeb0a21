import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, copyFileSync, statSync, truncateSync } from 'node:fs';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';

import { RESTART_SERVICE, SERVICE, SERVICE_LOG } from '#bin/commands/agent/system-agent.ts';
import { nodeFlags } from '#bin/launcher/node-flags.js';
import { GridError, messageOf } from '#runtime/errors.ts';
import { proxyFor, readProxySettings } from '#runtime/net/proxy.ts';
import { openDesktopToContainers } from '#runtime/os/windows/security.ts';
import { runAsService } from '#runtime/os/windows/service-control.ts';
import { systemProxy } from '#runtime/os/windows/system-proxy.ts';
import { SYSTEM_FOLDER } from '#runtime/programs/locations.js';

import { CLI_FILE, runCommand } from '../serve-control.ts';
import { servePipes } from './serve-pipes.ts';
import { eraseToken, parseSettings, readSettingsText, type Settings } from './settings.ts';
import { type Machine, supervise } from './supervise.ts';

/** The process that Windows starts for the MSI's service. It runs the enrolment, the agent and users' commands as its children. */

const MAX_LOG_BYTES = 10 * 1024 ** 2;
/** Less than Windows Installer waits for the service. */
const STOP_MS = 20_000;

function log(line: string): void {
  try {
    appendFileSync(SERVICE_LOG, `${line.startsWith('{') ? '' : `${new Date().toISOString()} `}${line}\r\n`);
    if (statSync(SERVICE_LOG).size < MAX_LOG_BYTES) return;
    // A file that a viewer has open cannot be renamed.
    copyFileSync(SERVICE_LOG, `${SERVICE_LOG}.1`);
    truncateSync(SERVICE_LOG);
  } catch {
    // A full disk must not stop the service.
  }
}

/** By CORPGRID_CACHE_DIR a process knows that it is the service's (runtime/programs/locations.js). */
const environmentOf = (variables: Settings): NodeJS.ProcessEnv => ({
  ...process.env,
  ...variables,
  CORPGRID_CACHE_DIR: path.join(SYSTEM_FOLDER, 'cache'),
});

async function run(args: readonly string[], env: NodeJS.ProcessEnv, stop: AbortSignal): Promise<number | null> {
  if (stop.aborted) return null;
  const child = spawn(process.execPath, [...nodeFlags(args), CLI_FILE, ...args], { env, cwd: SYSTEM_FOLDER, windowsHide: true });
  for (const input of [child.stdout, child.stderr]) createInterface({ input }).on('line', log);
  function end(): void {
    // With `--tied` the agent then stops in order. Windows has no signal for that.
    child.stdin.destroy();
    setTimeout(() => child.kill(), STOP_MS).unref();
  }
  stop.addEventListener('abort', end);
  const [code] = await once(child, 'close').finally(() => stop.removeEventListener('abort', end));
  return code as number | null;
}

/** Empty if the settings name a proxy themselves, or the grid is on this machine. */
async function findProxy(settings: Settings): Promise<Settings> {
  const environment = environmentOf(settings);
  if (Object.entries(environment).some(([name, value]) => /^https?_proxy$/i.test(name) && value)) return {};
  // With a dummy proxy, `proxyFor` tells which URLs would use a proxy at all.
  const any = readProxySettings({ HTTP_PROXY: 'proxy' }, log);
  const urls = (settings['CORPGRID_URL'] ?? '').split(',').flatMap((text) => URL.parse(text.trim()) ?? []);
  const [first, ...more] = urls.filter((url) => proxyFor(url, any) !== undefined);
  return first === undefined ? {} : systemProxy([first, ...more]);
}

async function serve(stopping: AbortSignal): Promise<void> {
  try {
    openDesktopToContainers(SERVICE);
  } catch (error) {
    log(`sandboxes may not start, because they cannot use the service's desktop: ${messageOf(error)}`);
  }
  /** The settings of the last start without the token, so that `doctor` sees what the agent sees. */
  let current: Settings = {};
  servePipes((args) => runCommand(args, environmentOf(current)), stopping, log);
  const machine: Machine = {
    readSettings: async () => parseSettings(await readSettingsText()),
    eraseToken,
    findProxy,
    run(args, variables, stop) {
      current = { ...variables, CORPGRID_TOKEN: '' };
      return run(args, environmentOf(variables), stop);
    },
    wait: (ms, signal) => sleep(ms, undefined, { signal }).catch(() => undefined),
    log,
  };
  await supervise(machine, stopping);
  if (!stopping.aborted) await once(stopping, 'abort');
}

export async function runService(): Promise<void> {
  if (!(await runAsService(SERVICE, serve)))
    throw new GridError('FORBIDDEN', 'only Windows starts the service', { fix: `run ${RESTART_SERVICE}` });
  // A user's command may still be running, and ends with this process.
  process.exit();
}
