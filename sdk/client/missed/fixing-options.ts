import { homedir } from 'node:os';
import path from 'node:path';

import { isSystemPath } from '#contract/environments/machine-paths.ts';
import { shellWord } from '#runtime/os/shell-word.ts';
import { isPackageFile, isSecretPath } from '#runtime/secrets/looks-secret.ts';

import { readCaptureList } from '../capture/capture-list.ts';
import type { Difference } from '../capture/checked-shard.ts';
import { SecretFiles } from '../capture/secret-files.ts';
import { sharedReason } from '../installed/installation-folder.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import type { JobOrigin } from '../pack/job-origin.ts';
import { isPersonalFolder } from '../pack/workdir/user-setup.ts';
import type { LocalDisk } from './local-disk.ts';
import { isLoopback, isProgramPath } from './local-system.ts';

/** Chooses the options of `run` that give all shards what they have lacked. */

export const MAX_NAMED_FILES = 8;
const MAX_OPTIONS = 32;
/** A larger folder is not searched for secrets, and so is not recommended. */
const MAX_FOLDER_ENTRIES = 50_000;

/** Whether a file must not be recommended for sending. A dishonest device could report it as missing to make the user send it. */
function isPrivate(location: string, { root }: JobOrigin, disk: LocalDisk): boolean {
  return [location, disk.find(location)?.real ?? location].some((file) => {
    const name = path.relative(root, file).split(path.sep).join('/');
    return (isSecretPath(name) && !isPackageFile(name)) || (pathBelow(root, file) === null && /(^|\/)\.(?!\.(\/|$))/.test(name));
  });
}

/** Whether an `--input` would send nothing that may be private. */
function isPublic(top: string, origin: JobOrigin, disk: LocalDisk): boolean {
  const real = disk.find(top)?.real ?? top;
  if ([origin.root, homedir()].some((folder) => pathBelow(real, folder) !== null) || isPersonalFolder(real) || /\p{C}/u.test(top))
    return false;
  const secrets = new SecretFiles([], []);
  const pending = [top];
  for (const location of pending) {
    const file = disk.find(location);
    if (pending.length > MAX_FOLDER_ENTRIES || isPrivate(location, origin, disk) || secrets.hasAt(file?.real ?? location)) return false;
    // The packer follows only the link that an option names.
    if (file?.stats.isDirectory() === true && (location === top || file.real === location))
      for (const name of disk.namesIn(location)) pending.push(path.join(file.real, name));
  }
  return true;
}

/** For each path its folder, or else the path itself. `isComplete` says that they cover all paths. */
function inputsFor(locations: readonly string[], origin: JobOrigin, disk: LocalDisk): { inputs: string[]; isComplete: boolean } {
  const known = new Map<string, boolean>();
  // No machine has chosen these folders, so they may be hidden. `capture` withholds the secrets in them.
  const used = (origin.captureList && origin.scope === undefined && readCaptureList(origin.captureList)?.used) || [];
  const hasUsedFile = (folder: string): boolean => used.some((each) => path.dirname(each) === folder && disk.find(each)?.stats.isFile());
  function mayBeSent(location: string): boolean {
    const isAllowed = (): boolean =>
      disk.find(location) !== undefined &&
      sharedReason(location) === undefined &&
      ((pathBelow(origin.root, location) === null && hasUsedFile(location)) || isPublic(location, origin, disk));
    if (!known.has(location)) known.set(location, isAllowed());
    return known.get(location) === true;
  }
  // An `--input` for the folder of a link would leave it out again.
  const isPlainFile = (entry: ReturnType<LocalDisk['entryAt']>): boolean => typeof entry === 'object' && entry.stats.isFile();
  const candidates = (location: string): string[] =>
    isPlainFile(disk.entryAt(location)) ? [path.dirname(location), location] : [location];
  const found = locations.map((location) => candidates(location).find(mayBeSent));
  let chosen = [...new Set(found.filter((each) => each !== undefined))];
  // Each shard may have a folder of its own.
  for (let count = Infinity; chosen.length > MAX_NAMED_FILES && chosen.length < count;) {
    count = chosen.length;
    const parents = [...new Set(chosen.map((location) => (mayBeSent(path.dirname(location)) ? path.dirname(location) : location)))];
    if (parents.length < count) chosen = parents;
  }
  const first = chosen.slice(0, MAX_OPTIONS);
  const inputs = first.filter((location) => !first.some((other) => pathBelow(other, location)));
  return { inputs, isComplete: !found.includes(undefined) && first.length === chosen.length };
}

export function fixingOptions(differences: readonly Difference[], origin: JobOrigin, disk: LocalDisk): string[] {
  const ofKinds = (...kinds: Difference['kind'][]): string[] => [
    ...new Set(differences.flatMap(({ kind, location }) => (kinds.includes(kind) ? location : []))),
  ];
  const pathOption = (location: string): string =>
    `--input ${shellWord(pathBelow(origin.folder, location)?.replace(/^-/, './-') ?? location)}`;
  const missed = ofKinds('entry', 'listing');
  const software = ofKinds('software');
  // A program needs more than the files that a shard has reached without it.
  const hasPrograms = missed.some((location) => isPackageFile(location) || isProgramPath(location));
  const { inputs, isComplete } = inputsFor([...missed, ...ofKinds('beside')], origin, disk);
  const captures = origin.scope !== undefined && origin.mayCapture === true && (software.length > 0 || hasPrograms || !isComplete);
  const mayBring = !captures && origin.scope !== undefined && origin.declares === undefined && process.platform === 'linux';
  const hosts = ofKinds('connection').filter((address) => !address.startsWith('/') && !isLoopback(address));
  return [
    ...(captures ? ['--capture', ...inputsFor(ofKinds('beside'), origin, disk).inputs.map(pathOption)] : inputs.map(pathOption)),
    ...(mayBring ? software.filter((each) => isProgramPath(each) && isSystemPath(each)) : []).map((each) => `--bring ${shellWord(each)}`),
    ...new Set(captures ? [] : differences.flatMap(({ inProject }) => inProject ?? []).map(pathOption)),
    ...ofKinds('secret').map(pathOption),
    ...hosts.map((host) => `--allow-host ${shellWord(host)}`),
    ...(ofKinds('input').length > 0 ? ['--stdin'] : []),
  ].slice(0, 2 * MAX_OPTIONS);
}
