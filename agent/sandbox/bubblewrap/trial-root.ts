import {
  accessSync,
  chmodSync,
  constants,
  lstatSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import path from 'node:path';
import type { Duplex } from 'node:stream';

import { type Capture, RESERVED_PATH } from '#contract/environments/capture.ts';
import { ifPossible } from '#runtime/errors.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { mountsOfSystem } from '#runtime/os/mounts.ts';

import type { Trial } from '../process-tree.ts';
import { type MountStep, overlayOptions, type RootFolders, type RootPlan, STAGE } from './user-root.ts';

/**
 * The root of a trial: this machine's own files, mounted read-only and then covered by overlays. An overlay takes the trial's writes, and
 * its sockets and FIFOs do not lead to those of the machine. The kernel refuses an overlay over a folder that has a mount or the overlay's
 * own files in it, so such a folder is rebuilt from its entries.
 */

/** Of one rebuilt folder, such as a crowded /tmp. Each costs two mounts. */
const MAX_ENTRIES = 400;

const isWithin = (folder: string, file: string): boolean => `${file}/`.startsWith(`${folder}/`);

export function planTrialRoot({ workdir, home }: Capture, { wanted, onHidden }: Trial, { stage, etc }: RootFolders): RootPlan {
  const mounts = mountsOfSystem();
  const sandbox = path.dirname(stage);
  const barriers = [...mounts.keys(), sandbox];
  const isNeeded = (location: string): boolean => [workdir, home, '/usr/bin'].some((each) => isWithin(location, each));
  const writable = [workdir, home, '/var/tmp', ...wanted].flatMap((each) => ifPossible(() => realpathSync(each)) ?? []);
  const options: string[] = [];
  const steps: MountStep[] = [];

  function newFolder(kind: 'upper' | 'state'): string {
    const name = `${kind}/${options.length}`;
    mkdirSync(path.join(stage, name), { recursive: true });
    return name;
  }

  function addEntries(folder: string): void {
    // A look-up on a network drive may hang.
    const locations = (ifPossible(() => readdirSync(folder)) ?? [])
      .map((name) => path.join(folder, name))
      .filter((each) => each !== sandbox && !RESERVED_PATH.test(each) && (mounts.get(each) !== false || isNeeded(each)));
    const found = locations.flatMap((location) => ifPossible(() => ({ location, stats: lstatSync(location) })) ?? []);
    const rankOf = (location: string): number => (isNeeded(location) ? 0 : wanted.includes(location) ? 1 : 2);
    found.sort((a, b) => rankOf(a.location) - rankOf(b.location) || b.stats.mtimeMs - a.stats.mtimeMs);
    for (const { location } of found.slice(MAX_ENTRIES)) onHidden(location);
    for (const { location, stats } of found.slice(0, MAX_ENTRIES)) {
      if (stats.isSymbolicLink()) options.push('--symlink', readlinkSync(location), location);
      else if (stats.isFile()) options.push('--ro-bind-try', location, location);
      else if (stats.isDirectory() && ifPossible(() => (accessSync(location, constants.X_OK), true))) addFolder(location);
    }
  }

  function addFolder(folder: string): void {
    if (barriers.some((each) => each !== folder && isWithin(folder, each))) {
      options.push('--bind', path.join(stage, newFolder('upper')), folder);
      return addEntries(folder);
    }
    const upper = newFolder('upper');
    for (const each of writable) if (isWithin(folder, each)) copyFoldersUp(folder, each, path.join(stage, upper));
    const layers = overlayOptions([folder], upper, newFolder('state'));
    // Another program may remove its temporary folder meanwhile.
    options.push('--dir', folder, '--ro-bind-try', folder, folder);
    steps.push({ type: 'overlay', target: folder, options: layers, mayHide: !isNeeded(folder) });
  }

  mkdirSync(path.join(stage, 'upper'), { recursive: true });
  addEntries('/');
  for (const [name, text] of Object.entries(etc)) {
    writeFileSync(path.join(stage, name), text);
    if (lstatSync(`/etc/${name}`, { throwIfNoEntry: false })?.isFile())
      steps.push({ type: 'bind', source: `${STAGE}/${name}`, target: `/etc/${name}` });
  }
  return { options, steps };
}

/**
 * Before a write, the kernel copies the folders above it into the overlay. It refuses one whose owner or group is not the user's (EOVERFLOW),
 * so this creates the folders from `top` down to `location` beforehand.
 */
function copyFoldersUp(top: string, location: string, upper: string): void {
  const names = parentsOf(`${location.slice(top.length)}/`).slice(1);
  for (const name of names.toReversed()) {
    const stats = ifPossible(() => lstatSync(top + name));
    if (stats?.isDirectory() !== true) continue;
    mkdirSync(upper + name, { recursive: true });
    chmodSync(upper + name, stats.mode | 0o700);
    utimesSync(upper + name, stats.atimeMs / 1000, stats.mtimeMs / 1000);
  }
}

/** Takes the messages of calls/trial.pl. Each is a kind, a space and a path, and ends with NUL. Only `read` gets an answer. */
export function answerTrial(questions: Duplex, answers: Duplex, { allows, onUse }: Trial): void {
  let rest = '';
  questions.setEncoding('utf8').on('data', (text: string) => {
    const messages = (rest + text).split('\0');
    rest = messages.pop() ?? '';
    for (const message of messages) {
      const [kind = ''] = message.split(' ', 1);
      const location = message.slice(kind.length + 1);
      if (kind === 'read') answers.write(allows(location) ? 'y' : 'n');
      else onUse(kind, location);
    }
  });
}
