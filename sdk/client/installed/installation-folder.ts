import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';

import { pathBelow } from '../pack/find-inputs.ts';

const HOME = /^(\/var)?\/home(\/[^/]+)?$|^\/root$/;
const SYSTEM_FOLDER = /^\/(usr(\/local)?(\/(s?bin|lib\w*|share))?|var(\/[^/]+)?|opt|tmp|mnt|media|srv|run|(etc|proc|sys|dev)(\/.*)?)?$/;
const FIRST_USER_ID = 1000;

/** The home folders of people. A service's account often has its installation as its home. */
function homeFolders(): string[] {
  const accounts = (ifPossible(() => readFileSync('/etc/passwd', 'utf8')) ?? '').split('\n').map((line) => line.split(':'));
  const homes = [ifPossible(homedir), ...accounts.filter(([, , id]) => Number(id) >= FIRST_USER_ID).map((fields) => fields[5])];
  return homes.flatMap((home) => (home ? (ifPossible(() => realpathSync(home)) ?? []) : []));
}

/** Why the folder with this real path is never sent whole, as the rest of a sentence. */
export function sharedReason(folder: string): string | undefined {
  const homes = homeFolders();
  if (SYSTEM_FOLDER.test(folder)) return 'is a folder of the system';
  if (HOME.test(folder) || homes.some((home) => pathBelow(folder, home) !== null)) return 'is or contains a home folder';
  const holdsSettings = homes.some((home) => /^\.(local(\/share|\/state)?|config|cache)$/.test(pathBelow(home, folder) ?? ''));
  return holdsSettings ? 'holds the data of many programs' : undefined;
}

/** The virtual environment of a program, which is often a link that leads out of it. */
export function virtualEnvironmentOf(program: string): string | undefined {
  const prefix = realpathSync(path.resolve(program, '../..'));
  return existsSync(path.join(prefix, 'pyvenv.cfg')) && sharedReason(prefix) === undefined ? prefix : undefined;
}

/**
 * The folder that was installed with the program at this real path: the one above its `bin`, the one in `opt`, or its own if that is named
 * after it. A program in another folder, such as ~/Downloads or ~/.cargo/bin, has none.
 */
export function installationOf(program: string): string | undefined {
  const parent = path.dirname(program);
  const [stem = ''] = path.basename(program).toLowerCase().split(/[-_.]/);
  const isNamesake = path
    .basename(parent)
    .toLowerCase()
    .split(/[-_. ]/)
    .includes(stem);
  const abovePrograms = /^(.*)\/s?bin(?:64)?(?:\/[^/]*(?:linux|64)[^/]*)?$/.exec(parent)?.[1];
  const folder = abovePrograms ?? /^.*\/opt\/[^/]+/.exec(parent)?.[0] ?? (isNamesake ? parent : '');
  return folder === '' || path.basename(folder).startsWith('.') || sharedReason(folder) !== undefined ? undefined : folder;
}

/**
 * The paths to send of an installation folder that was inferred from a program. A project, a checkout and a folder such as ~/Documents also
 * hold the user's data, so only their software subfolders are sent.
 */
export function softwareIn(folder: string, project: string): string[] {
  const holdsData =
    pathBelow(folder, project) !== null || existsSync(path.join(folder, '.git')) || homeFolders().includes(path.dirname(folder));
  return holdsData ? ['bin', 'lib', 'lib64', 'libexec', 'share', 'pyvenv.cfg'].map((name) => path.join(folder, name)) : [folder];
}
