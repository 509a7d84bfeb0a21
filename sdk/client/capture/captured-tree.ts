import { lstatSync, readdirSync, realpathSync } from 'node:fs';
import path from 'node:path';

import { CAPTURED_ROOT, RESERVED_PATH } from '#contract/environments/capture.ts';
import { belongsToMachine } from '#contract/environments/machine-paths.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { literalStartOf } from '#runtime/files/glob.ts';
import { linkProblem, parentsOf } from '#runtime/files/relative-path.ts';

import { SystemTree } from '../installed/system-tree.ts';
import { isCapturedInAdvance } from '../pack/capture-obstacle.ts';
import { pathBelow } from '../pack/find-inputs.ts';
import { folderEntry } from '../pack/walk-files.ts';
import type { Tree } from '../pack/walk-tree.ts';
import type { CaptureBase } from './capture-base.ts';
import type { CaptureList } from './capture-list.ts';
import { visibleFilesIn } from './widen-folders.ts';

/** Turns the list of a capture into the files that this machine has now. */

/** They are not part of the package around them. See `CaptureList.hasBytecode`. */
const NESTED = new Set(['.git', '__pycache__', 'node_modules', 'site-packages', 'dist-packages']);

const namesIn = (folder: string): string[] => ifPossible(() => readdirSync(folder)) ?? [];

/** @throws GridError BAD_SPEC */
export async function selectFiles(
  { packing, job, inputs, capture, secrets, disk, maySend }: CaptureBase,
  list: CaptureList,
): Promise<SystemTree> {
  const tree = new SystemTree('all');
  const walked = new Set<string>();
  async function walk(location: string, skipped?: ReadonlySet<string>): Promise<void> {
    const real = tree.follow(location);
    if (real !== location || !tree.folders.has(real) || (skipped !== undefined && walked.has(real))) return;
    walked.add(real);
    await packing.pause();
    for (const name of namesIn(real)) {
      if (skipped?.has(name) === true) tree.add(`${real}/${name}`);
      else await walk(`${real}/${name}`, skipped);
    }
  }

  for (const location of list.system) tree.add(location);
  for (const folder of list.packages) await walk(folder, NESTED);
  if (list.hasBytecode) addBytecode(tree);
  for (const location of [...list.used, ...list.widened.flatMap((folder) => visibleFilesIn(folder))]) tree.add(location);
  for (const location of [capture.scope === undefined ? '/etc/localtime' : [], capture.workdir].flat()) tree.follow(location);
  const linksTo = (input: string): string[] =>
    parentsOf(`${input}/`).filter((step) => pathBelow(capture.workdir, step) && tree.links.has(step));
  // A repair leaves the copy in the place of a link that --input names, so that the outputs below it still return.
  const copied = isCapturedInAdvance(job) ? [] : inputs.filter((input) => linksTo(input).at(-1) === input);
  const placed = inputs.filter((input) => capture.scope === undefined || (linksTo(input).length > 0 && !copied.includes(input)));
  for (const input of placed) await walk(tree.follow(input) ?? input);
  // A sandbox without captured files outside the project makes that link itself.
  const isOuter = (location: string): boolean => (pathBelow(capture.workdir, location) ?? pathBelow(location, capture.workdir)) === null;
  const needsRoot = [...list.used, ...list.listed].some((location) => isOuter(location) && maySend(location));
  if (capture.enteredPath !== undefined && (capture.scope === undefined || needsRoot)) tree.follow(capture.enteredPath);
  const realHome = capture.scope === undefined ? tree.follow(capture.home) : ifPossible(() => realpathSync(capture.home));
  if (realHome !== undefined && list.listed.includes(realHome)) checkHome(tree, realHome, list.listed);

  for (const link of tree.links.keys()) {
    disk.excluded.addLinksTo(link);
    disk.noteLink(link);
  }
  for (const entries of [tree.files, tree.links, tree.folders])
    for (const location of entries.keys()) if (belongsToMachine(location) || !maySend(location)) entries.delete(location);
  for (const file of tree.files.values()) {
    if (secrets.has(file)) tree.refuse(file.location, 'looks secret');
    if (packing.isPauseDue) await packing.pause();
  }
  const unsent = placed.filter((input) => !tree.has(disk.find(input)?.real ?? input));
  // The first upload has a folder in the place of a link that leads to outputs. It stays if the link's target is not sent.
  const isDangling = (link: string): boolean => !tree.has(disk.find(link)?.real ?? link);
  const ofOutputs = (job.outputs ?? []).flatMap((pattern) => linksTo(path.join(capture.workdir, literalStartOf(pattern))));
  const dangling = isCapturedInAdvance(job) ? [] : ofOutputs.filter(isDangling);
  for (const link of [...copied, ...dangling, ...unsent.flatMap(linksTo)]) tree.links.delete(link);
  return tree;
}

function addBytecode(tree: SystemTree): void {
  const modules = [...tree.files.keys()].filter((location) => location.endsWith('.py'));
  for (const folder of new Set(modules.map((location) => `${path.dirname(location)}/__pycache__`)))
    for (const name of namesIn(folder))
      if (tree.files.has(path.join(folder, '..', name.replace(/\..*/s, '.py')))) tree.add(`${folder}/${name}`);
}

function checkHome(tree: SystemTree, home: string, listed: readonly string[]): void {
  const names = namesIn(home);
  const used = names.filter((name) => tree.files.has(`${home}/${name}`) || listed.includes(`${home}/${name}`));
  if (used.length <= Math.max(4, names.length / 2)) return;
  throw new GridError('BAD_SPEC', `the command reads most of your home folder ${home}, which is never sent`, {
    fix: 'let it read only the folder that it needs',
  });
}

export interface CapturedTrees {
  /** What the working directory has besides its own files. */
  readonly project: Tree;
  /** Everything else, below `CAPTURED_ROOT`. */
  readonly root: Tree;
}

/** Divides what the job lacks of the selection into the trees of two bundles, and adds their times. */
export function treesOf({ packing, spec, workdir, view, sent }: CaptureBase, tree: SystemTree): CapturedTrees {
  const hasOwnPaths = view.workdir === workdir;
  const trees = { project: { files: [], others: [] }, root: { files: [], others: [] } } as CapturedTrees;
  const parents = new Set<string>();
  /** Undefined if the entry is not sent. */
  function placeOf(location: string, mtimeMs = lstatSync(location).mtimeMs): { readonly tree: Tree; readonly path: string } | undefined {
    const inProject = pathBelow(workdir, location);
    parents.add(path.dirname(location));
    if (location === workdir && hasOwnPaths) packing.times.set(CAPTURED_ROOT + workdir, mtimeMs);
    if (
      inProject === null
        ? !hasOwnPaths || RESERVED_PATH.test(location)
        : inProject === '' || (tree.files.has(location) && sent.has(location))
    )
      return undefined;
    const name = inProject ?? CAPTURED_ROOT + location;
    // Unrelated programs change the times of these folders, and with them the key of a cached command that reads times.
    const isShared = location === '/tmp' || pathBelow(location, workdir) !== null;
    if (spec.cache !== true || !isShared) packing.times.set(name, mtimeMs);
    return { tree: inProject === null ? trees.root : trees.project, path: name };
  }

  for (const file of tree.files.values()) {
    const place = placeOf(file.location, file.modifiedMs);
    place?.tree.files.push({ ...file, path: place.path });
  }
  for (const [location, given] of tree.links) {
    const place = placeOf(location);
    if (place === undefined) continue;
    // A file set has no absolute links, and none that leave it.
    const isPlain = linkProblem(location.slice(1), given) === null;
    const target = isPlain ? given : path.relative(path.dirname(location), path.resolve(location, '..', given)) || '.';
    if (linkProblem(place.path, target) === null) place.tree.others.push({ type: 'link', path: place.path, target });
    else if (hasOwnPaths) trees.root.others.push({ type: 'link', path: CAPTURED_ROOT + location, target });
    else tree.links.delete(location);
  }
  // A folder comes after those in it.
  for (const location of [...tree.folders].reverse()) {
    const place = placeOf(location);
    if (place === undefined) continue;
    const entry = folderEntry(place.path, place.tree === trees.project ? lstatSync(location).mode : 0o755);
    if (!parents.has(location) || entry.mode !== undefined) place.tree.others.push(entry);
  }
  return trees;
}
