import { existsSync } from 'node:fs';
import { mkdir, rm, writeFile } from 'node:fs/promises';
import { homedir, userInfo } from 'node:os';
import path from 'node:path';

import { GridError, ifPossible } from '#runtime/errors.ts';
import { removeEmptyFolders } from '#runtime/os/remove-empty-folders.ts';
import { userFolders } from '#runtime/programs/locations.js';

import { launchd } from './launchd.ts';
import { runCommand, type Service, type ServiceContext, type ServiceManager, type ServiceRole } from './service.ts';
import { systemd } from './systemd.ts';
import { windowsTask } from './windows-task.ts';

/** The variables that a service takes over from the shell that installs it (docs/reference/configuration.md). */
const AGENT_SETTINGS = /^(?:CORPGRID_(?!SECRETS_KEY$)|OTEL_|CUDA_|GGML_|VK_|LD_LIBRARY_PATH$|SSL_CERT_(?:FILE|DIR)$|(?:HTTPS?|NO)_PROXY$)/i;
const COORDINATOR_SETTINGS = /^(?:CORPGRID_|S3_|AWS_|HF_|(?:DATABASE|REDIS)_URL$)/i;
/** What decides the package sources of a builder. */
const BUILDER_SETTINGS =
  /^(?:UV_|PIP_|(?:MAMBA|CONDA)_(?:EXE|ROOT_PREFIX|CHANNEL_ALIAS|SSL_VERIFY|(?:\w+LIST_)?CHANNELS)$|(?:MAMBA|CONDA|NET)RC$|DOCKER_CONFIG$|REGISTRY_AUTH_FILE$|(?:REQUESTS|CURL)_CA_BUNDLE$|npm_config_(?:registry|userconfig|globalconfig|cafile|noproxy|(?:https_)?proxy)$)/i;
/** Variables that are not passed on: the user's credentials, and the values that an agent has saved in its state folder. */
const NOT_SETTINGS = /^CORPGRID_(?:KEY|TOKEN|URL|PIN|COMMAND)$/i;
/** What the proxy needs to find its login, reach the grid and admit its callers. */
const PROXY_SETTINGS = /^(?:CORPGRID_(?:KEY|URL|PIN|CREDENTIALS|ALLOW_UIDS)|XDG_CONFIG_HOME|SSL_CERT_(?:FILE|DIR)|(?:HTTPS?|NO)_PROXY)$/i;
/** Node reads these variables before its `--env-file`, or would not replace them. */
const EARLY_SETTINGS = /^(?:PATH|NODE_EXTRA_CA_CERTS|NODE_COMPILE_CACHE)$/;

export function serviceManager(): ServiceManager {
  const { platform, env } = process;
  const context: ServiceContext = {
    uid: process.getuid?.() ?? -1,
    user: platform === 'win32' ? `${env['USERDOMAIN']}\\${userInfo().username}` : userName(),
    home: homedir(),
    environment: env,
    root: '/',
    run: runCommand,
  };
  return (platform === 'win32' ? windowsTask : platform === 'darwin' ? launchd : systemd)(context);
}

/** loginctl also takes the id of a user who has no name. */
function userName(): string {
  return ifPossible(() => userInfo().username) ?? String(process.getuid?.());
}

/** The user's folder for CorpGrid, such as ~/.local/share/corpgrid. */
export function userFolder(): string {
  return path.dirname(userFolders(process.platform, process.env, homedir()).data);
}

/** A file for Node's `--env-file`, whose quotes have no escapes. @throws GridError BAD_CONFIGURATION */
export function environmentFile(role: ServiceRole, environment: NodeJS.ProcessEnv): string {
  // A coordinator passes the settings of an agent on to its local one.
  const patterns = [AGENT_SETTINGS, BUILDER_SETTINGS, ...(role === 'coordinator' ? [COORDINATOR_SETTINGS] : [])];
  const isSetting = (name: string): boolean =>
    role === 'proxy' ? PROXY_SETTINGS.test(name) : patterns.some((each) => each.test(name)) && !NOT_SETTINGS.test(name);
  const settings = Object.entries(environment).filter(([name]) => isSetting(name));
  const lines = settings.map(([name, value = '']) => {
    const quote = ["'", '`'].find((mark) => !value.includes(mark));
    if (quote !== undefined) return `${name}=${quote}${value}${quote}\n`;
    throw new GridError('BAD_CONFIGURATION', "the value contains both ' and `", { path: name, fix: 'percent-encode one, or unset it' });
  });
  return lines.sort().join('');
}

/** @param args the arguments of Node */
export function nodeService(role: ServiceRole, folder: string, args: readonly string[], node = process.execPath): Service {
  // Secrets stay out of the service's definition, which other users can read.
  const command = [node, `--env-file=${path.join(folder, 'service.env')}`, ...args] as const;
  const early = Object.entries(process.env).flatMap(([name, value = '']) => (EARLY_SETTINGS.test(name) ? [[name, value] as const] : []));
  if ([...command, ...early.flat()].some((part) => /\p{Cc}/u.test(part))) {
    throw new GridError('BAD_CONFIGURATION', 'a path of the service contains a control character');
  }
  return { role, command, folder, environment: Object.fromEntries(early) };
}

/** Refuses a service that cannot be installed. Call it before a token is spent or a running service is stopped. */
export function checkService(manager: ServiceManager, service: Service): void {
  manager.render(service);
  environmentFile(service.role, process.env);
}

/** Returns notes for the user. */
export async function installService(manager: ServiceManager, service: Service): Promise<string[]> {
  const settings = environmentFile(service.role, process.env);
  const file = path.join(service.folder, 'service.env');
  await mkdir(service.folder, { recursive: true, mode: 0o700 });
  await writeFile(file, settings, { mode: 0o600 });
  return [...(await manager.install(service)), `environment: ${file}`];
}

/** Returns false if there was no such service. */
export async function uninstallService(manager: ServiceManager, role: ServiceRole, folder: string): Promise<boolean> {
  const removed = await manager.uninstall(role);
  await rm(folder, { recursive: true, force: true });
  await removeEmptyFolders(path.dirname(folder), homedir());
  return removed;
}

/** A user has one service per role. @throws GridError CONFLICT if it belongs to another installation than the one with this folder */
export async function refuseForeignService(manager: ServiceManager, role: ServiceRole, folder: string): Promise<void> {
  const { installed, definition } = await manager.status(role);
  if (!installed || existsSync(folder)) return;
  throw new GridError('CONFLICT', `${definition} belongs to another installation of CorpGrid`, {
    fix: `run \`corpgrid service uninstall ${role}\` with that installation, or remove its package`,
  });
}

/** Runs `work` while the service is stopped. If it fails, a service that was running is started again. */
export async function whileStopped<T>(manager: ServiceManager, role: ServiceRole, work: () => Promise<T>): Promise<T> {
  const { installed, running } = await manager.status(role);
  if (installed) await manager.stop(role);
  return work().catch(async (error: unknown) => {
    // A task on Windows may have been between two starts, and stays disabled until it is started.
    if (running || (installed && process.platform === 'win32')) await manager.start(role);
    throw error;
  });
}
