import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir, readdir } from 'node:fs/promises';
import { homedir } from 'node:os';
import path from 'node:path';

import { readMachine, releaseFolder, writeMachine } from '#agent/machine/machine-file.ts';
import { commandAt } from '#bin/terminal/cli-name.ts';
import { EXIT, print } from '#bin/terminal/print.ts';
import { isDownloadToken } from '#contract/agent/join-line.ts';
import { removeEmptyFolders } from '#runtime/os/remove-empty-folders.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';

import { type Downloads, installNode, installRelease } from './install-downloads.ts';
import { cliFolder, startFile, writeCommand, writeStartFile } from './launchers.ts';
import { proxyNodes } from './proxy-service-files.ts';

export interface InstallOptions extends Downloads {
  readonly url: string;
  readonly pin?: string;
  readonly code: string;
  readonly sso?: boolean;
}

/** The last step of the login line: installs the downloaded package as the user's CLI, or replaces an earlier one, and logs in with it. */
export async function installCli(options: InstallOptions): Promise<void> {
  const folder = cliFolder();
  const known = await readMachine(folder);
  const created: string[] = existsSync(folder) ? [] : [folder];
  let node: string;
  let command: string;
  let kept: string[];
  try {
    await mkdir(path.dirname(folder), { recursive: true });
    await mkdir(path.join(folder, 'releases'), { recursive: true, mode: 0o700 });
    await writeStartFile(folder);
    node = await installNode(folder, options.staging, created);
    const release = await installRelease(folder, options, known, created);
    await writeMachine(folder, { ...release, gridKey: options.gridKey, args: [] });
    command = commandAt(await writeCommand(folder, node));
    // A command of the previous release may still be running, and loads its modules on demand.
    kept = [release, known ?? release].map((each) => path.join(folder, releaseFolder(each.release)));
  } catch (error) {
    for (const each of created) await removeTree(each);
    await removeEmptyFolders(path.dirname(folder), homedir());
    throw error;
  }
  await removeOthers(path.join(folder, 'releases'), kept);
  await removeOthers(path.join(folder, 'node'), [node, ...(await proxyNodes(folder))]);
  print(`installed the CLI in ${folder}; \`${command} uninstall\` removes it`);
  // The line that updates an outdated CLI has no login code, and keeps the stored login.
  if (options.sso !== true && isDownloadToken(options.code)) return;

  const way = options.sso === true ? ['--sso'] : ['--code', options.code];
  const args = [startFile(folder), 'login', options.url, '--pin', options.pin ?? 'none', ...way];
  process.exitCode = spawnSync(node, args, { stdio: 'inherit' }).status ?? EXIT.interrupted;
  if (process.exitCode === EXIT.done) print(`next: ${command} --help`);
}

/**
 * Removes the entries that neither are nor contain a path of `kept`. Ignores failures, because Windows cannot remove a program that is
 * running. The next installation tries again.
 */
async function removeOthers(folder: string, kept: readonly string[]): Promise<void> {
  const found = (await readdir(folder).catch(() => [])).map((name) => path.join(folder, name));
  const isKept = (entry: string): boolean => kept.some((file) => file === entry || file.startsWith(entry + path.sep));
  for (const each of found.filter((one) => !isKept(one))) await removeTree(each).catch(() => undefined);
}
