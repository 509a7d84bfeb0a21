import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import path from 'node:path';

import { readMembership } from '#agent/state/enrol.ts';
import { agentIn } from '#agent/state/state-folder.ts';
import { serviceManager, uninstallService } from '#bin/service/install-service.ts';
import { print } from '#bin/terminal/print.ts';
import { GridError } from '#runtime/errors.ts';
import { removeEmptyFolders } from '#runtime/os/remove-empty-folders.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';
import { credentialsFile } from '#sdk/client/credentials.ts';

import { removeLink } from './launchers.ts';
import { serviceFolder } from './machine-service.ts';
import { proxyServiceFolder } from './proxy-service-files.ts';

/** Removes everything that the join line installed. */
export async function uninstall(folder: string): Promise<void> {
  const state = path.join(folder, 'state');
  if (existsSync(serviceFolder(folder))) await uninstallService(serviceManager(), 'agent', serviceFolder(folder));
  const pid = await agentIn(state);
  if (pid !== null) throw new GridError('CONFLICT', `the agent is still running as process ${pid}`, { fix: 'stop it, and run this again' });
  const membership = await readMembership(state).catch(() => null);
  await removeInstallation(folder);
  print(`removed the agent, its key and its files from ${folder}`);
  if (membership !== null) print(`the grid still lists this machine; an administrator can run \`corpgrid revoke ${membership.device}\``);
}

/** Removes what the login line installed. The SDK and other installations also read the stored keys, so those stay. */
export async function uninstallCli(folder: string): Promise<void> {
  await removeInstallation(folder);
  print(`removed the CLI from ${folder}`);
  const file = credentialsFile();
  if (file !== undefined && existsSync(file)) print(`your logins stay in ${file}`);
}

async function removeInstallation(folder: string): Promise<void> {
  if (existsSync(proxyServiceFolder(folder))) await uninstallService(serviceManager(), 'proxy', proxyServiceFolder(folder));
  await removeLink(folder);
  if (process.platform === 'win32') {
    await removeTree(path.join(folder, 'state'));
    removeAfterExit(folder);
  } else {
    await removeTree(folder);
    await removeEmptyFolders(path.dirname(folder), homedir());
  }
}

/** Windows cannot delete the Node that runs this command. */
function removeAfterExit(folder: string): void {
  const script = `Wait-Process -Id ${process.pid} -ErrorAction Ignore; Remove-Item -LiteralPath $env:FOLDER -Recurse -Force`;
  const options = { cwd: tmpdir(), env: { ...process.env, FOLDER: folder }, detached: true, stdio: 'ignore', windowsHide: true } as const;
  spawn('cmd.exe', ['/d', '/c', 'powershell', '-NoProfile', '-NonInteractive', '-Command', script], options).unref();
}
