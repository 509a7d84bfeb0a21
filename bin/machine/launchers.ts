import { existsSync } from 'node:fs';
import { chmod, mkdir, readFile, readlink, rm, symlink, writeFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import path from 'node:path';

import { writeDurably } from '#runtime/os/durable-file.ts';
import { userFolder } from '#bin/service/install-service.ts';
import { batchPath, forwarder, forwardsTo, windowsLink } from '#bin/terminal/windows-link.ts';
import { removeEmptyFolders } from '#runtime/os/remove-empty-folders.ts';
import { shellWord } from '#runtime/os/shell-word.ts';

/** The files through which a joined machine, or the CLI from a login line, starts its current release. Updates do not replace them. */

const START = `// Runs the release that machine.json names.
import { readFileSync } from 'node:fs';

const { entry } = JSON.parse(readFileSync(new URL('machine.json', import.meta.url), 'utf8'));
await import(new URL(entry, import.meta.url).href);
`;

/** A bare `exit /b` reports 0 to PowerShell. cmd.exe expands a variable when it reads the line, so this needs a line of its own. */
const EXIT_WITH_CODE = '\r\n@exit /b %ERRORLEVEL%\r\n';

const isWindows = process.platform === 'win32';

/** The folder that the login line installs. runtime/programs/locations.js knows it by its name. */
export const cliFolder = (): string => path.join(userFolder(), 'cli');
export const startFile = (folder: string): string => path.join(folder, 'start.mjs');
export const commandFile = (folder: string): string => path.join(folder, 'bin', isWindows ? 'corpgrid.cmd' : 'corpgrid');
const linkFile = (): string => (isWindows ? windowsLink(process.env) : path.join(homedir(), '.local', 'bin', 'corpgrid'));

/** The start file's presence also marks the folder as a machine's (runtime/programs/locations.js). */
export function writeStartFile(folder: string): Promise<void> {
  return writeDurably(startFile(folder), START);
}

/**
 * Writes the `corpgrid` command, and links it into a folder on the PATH unless that name is taken. A machine's command takes the link from
 * the login line's, because it has more commands. Returns the path to tell the user.
 */
export async function writeCommand(folder: string, node: string): Promise<string> {
  const file = commandFile(folder);
  await mkdir(path.dirname(file), { recursive: true });
  if (isWindows) {
    const words = [node, startFile(folder)].map((each) => batchPath(file, each)).join(' ');
    // An inherited variable of that name would hide the exit code.
    await writeDurably(file, `@setlocal DisableDelayedExpansion & set "ERRORLEVEL="\r\n@${words} %*${EXIT_WITH_CODE}`);
  } else {
    await writeDurably(file, `#!/bin/sh\nexec ${shellWord(node)} ${shellWord(startFile(folder))} "$@"\n`);
    await chmod(file, 0o700);
  }
  if (await isLinked(cliFolder())) await rm(linkFile());
  await link(file);
  return (await isLinked(folder)) ? linkFile() : file;
}

/** Corrects the command that a release up to data format 3 has written on Windows, which lost the exit code. */
export async function repairCommand(folder: string): Promise<void> {
  const text = isWindows ? await readFile(commandFile(folder), 'utf8').catch(() => '') : '';
  if (text.endsWith('& exit /b\r\n')) await writeDurably(commandFile(folder), text.replace(' & exit /b\r\n', EXIT_WITH_CODE));
}

async function link(file: string): Promise<void> {
  await mkdir(path.dirname(linkFile()), { recursive: true })
    .then(() => (isWindows ? writeFile(linkFile(), forwarder(linkFile(), file), { flag: 'wx' }) : symlink(file, linkFile())))
    .catch(() => undefined);
}

async function isLinked(folder: string): Promise<boolean> {
  if (isWindows) return forwardsTo(linkFile(), commandFile(folder));
  return (await readlink(linkFile()).catch(() => null)) === commandFile(folder);
}

export async function removeLink(folder: string): Promise<void> {
  if (!(await isLinked(folder))) return;
  await rm(linkFile());
  if (folder !== cliFolder() && existsSync(commandFile(cliFolder()))) return link(commandFile(cliFolder()));
  if (!isWindows) await removeEmptyFolders(path.dirname(linkFile()), homedir());
}
