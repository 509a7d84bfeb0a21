import { existsSync } from 'node:fs';
import { chmod, mkdir, readlink, rm, symlink } from 'node:fs/promises';
import { homedir } from 'node:os';
import path from 'node:path';

import { writeDurably } from '#agent/session/durable-file.ts';
import { userFolder } from '#bin/service/install-service.ts';
import { removeEmptyFolders } from '#runtime/os/remove-empty-folders.ts';

/** The files through which a joined machine, or the CLI from a login line, starts its current release. Updates do not replace them. */

const START = `// Runs the release that machine.json names.
import { readFileSync } from 'node:fs';

const { entry } = JSON.parse(readFileSync(new URL('machine.json', import.meta.url), 'utf8'));
await import(new URL(entry, import.meta.url).href);
`;

const isWindows = process.platform === 'win32';

/** The folder that the login line installs. runtime/programs/locations.js knows it by its name. */
export const cliFolder = (): string => path.join(userFolder(), 'cli');
export const startFile = (folder: string): string => path.join(folder, 'start.mjs');
export const commandFile = (folder: string): string => path.join(folder, 'bin', isWindows ? 'corpgrid.cmd' : 'corpgrid');
const linkFile = (): string => path.join(homedir(), '.local', 'bin', 'corpgrid');

const quoteForSh = (text: string): string => `'${text.replaceAll("'", `'\\''`)}'`;

/** The start file's presence also marks the folder as a machine's (runtime/programs/locations.js). */
export function writeStartFile(folder: string): Promise<void> {
  return writeDurably(startFile(folder), START);
}

/**
 * Writes the `corpgrid` command, and links it into ~/.local/bin unless that name is taken. A machine's command takes the link from the
 * login line's, because it has more commands. Returns the path to tell the user.
 */
export async function writeCommand(folder: string, node: string): Promise<string> {
  const file = commandFile(folder);
  await mkdir(path.dirname(file), { recursive: true });
  if (isWindows) {
    // Relative paths keep a user name outside the console's code page out of the file.
    const relative = path.relative(folder, node);
    const program = relative.startsWith('..') || path.isAbsolute(relative) ? node : `%~dp0..\\${relative}`;
    // A single line, so that cmd.exe does not continue reading a file that `uninstall` has removed.
    await writeDurably(file, `@"${program}" "%~dp0..\\start.mjs" %* & exit /b\r\n`);
    return file;
  }
  await writeDurably(file, `#!/bin/sh\nexec ${quoteForSh(node)} ${quoteForSh(startFile(folder))} "$@"\n`);
  await chmod(file, 0o700);
  if (await isLinked(cliFolder())) await rm(linkFile());
  await link(file);
  return (await isLinked(folder)) ? linkFile() : file;
}

async function link(file: string): Promise<void> {
  await mkdir(path.dirname(linkFile()), { recursive: true })
    .then(() => symlink(file, linkFile()))
    .catch(() => undefined);
}

async function isLinked(folder: string): Promise<boolean> {
  return (await readlink(linkFile()).catch(() => null)) === commandFile(folder);
}

export async function removeLink(folder: string): Promise<void> {
  if (!(await isLinked(folder))) return;
  await rm(linkFile());
  if (folder !== cliFolder() && existsSync(commandFile(cliFolder()))) return link(commandFile(cliFolder()));
  await removeEmptyFolders(path.dirname(linkFile()), homedir());
}
