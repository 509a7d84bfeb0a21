import { existsSync } from 'node:fs';
import { homedir } from 'node:os';

import { shellWord } from '#runtime/os/shell-word.ts';

/** Recognises paths that are written for another system, or with a `~` that no shell has expanded. */

interface System {
  readonly platform: NodeJS.Platform;
  readonly home: string;
}

const WINDOWS_ROOT = /^(?:[a-z]:[\\/]|\\\\)/i;

/** The path as this system spells it, with WSL's and Git Bash's names for drives. Any other path is returned unchanged. */
export function respelled(given: string, { platform, home }: System = { platform: process.platform, home: homedir() }): string {
  const file = given.replace(/^(?:~|%USERPROFILE%)(?=[\\/])/i, () => home);
  if (platform === 'win32') return file.replace(/^(?:\/mnt|\/cygdrive)?\/([a-z])\//, (_, drive: string) => `${drive.toUpperCase()}:/`);
  // Elsewhere a backslash escapes a character of a pattern.
  if (!WINDOWS_ROOT.test(file) && !/[\p{L}\p{N}.]\\[\p{L}\p{N}*._]/u.test(file)) return file;
  return file
    .replaceAll('\\', '/')
    .replace(/^\/\/wsl(?:\$|\.localhost)\/[^/]+/i, '')
    .replace(/^([a-z]):/i, (_, drive: string) => `/mnt/${drive.toLowerCase()}`);
}

/** The fix for an error whose message names such a path. `typed` are the arguments, which may contain spaces. */
export function pathFix(message: string, typed: readonly string[]): string | undefined {
  const words = [...typed.map((word) => word.replace(/^--[a-z-]+=/, '')), ...message.split(/[\s']/)];
  const given = words.find((word) => message.includes(word) && respelled(word) !== word && !existsSync(word));
  if (given === undefined) return undefined;
  const meant = respelled(given);
  // A pattern is judged by the folder before its first wildcard.
  const isAbsent = WINDOWS_ROOT.test(given) && !existsSync(meant.replace(/[^/]*[*?[{].*/s, ''));
  return isAbsent
    ? 'that is a Windows path: give the path that the file has on this machine'
    : `on this machine, write ${shellWord(meant)}`;
}
