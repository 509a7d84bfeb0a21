import type { FileWork } from '#contract/jobs/job-file.ts';
import { startsBuildTool } from '#contract/jobs/stale-outputs.ts';
import { MIB } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { path } from '#runtime/files/file-platform.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import { isResultsFolder } from '../../results/is-results-folder.ts';
import { counted, sizeText } from '../amounts.ts';
import { repositoryOf } from '../git-ignore.ts';
import { TOOL_FILE } from '../left-out.ts';
import type { Packing } from '../packing.ts';
import { REASONS } from '../walk-files.ts';
import { bundleLimit, type Tree, type TreeRules, walkTree } from '../walk-tree.ts';
import { addFiles } from './add-files.ts';
import { namedFiles } from './named-files.ts';
import { addOutputFolders } from './output-folders.ts';
import { isPersonalFolder, trackedIn } from './user-setup.ts';
import { withholdSecrets } from './withhold.ts';

/** Chooses the files of a job's working directory. */

const DEFAULT_WORKDIR = { maxBytes: 100 * MIB, maxFiles: 10_000 };
/** The most that is added of tracked files, and of the files that `--apply` has created. */
const MAX_ADDED_BYTES = 256 * MIB;

/** What a job gets in another way than by its working directory. */
export interface SentOtherwise {
  /** The locations of the shared inputs. */
  readonly inputs: ReadonlySet<string>;
  /** Also those of the shards' own files. */
  readonly all: ReadonlySet<string>;
  /** The folders above them in a shard's working directory. */
  readonly parents: ReadonlySet<string>;
}

/** @param root a real path @throws GridError TOO_LARGE; the file system's error if the root cannot be read */
export async function listWorkdir(packing: Packing, job: FileWork, root: string, sent: SentOtherwise): Promise<Tree> {
  const isDefault = job.workdir === undefined;
  const rules: TreeRules = {
    prefix: '',
    isFiltered: true,
    // Where an input is placed below a link, a real folder takes the place of the link.
    isSentOtherwise: (location, file, entry) =>
      sent.all.has(location) ||
      (entry.isSymbolicLink() && sent.parents.has(file)) ||
      (isDefault && isLeftOutOfStep(packing, location, file, entry.isDirectory())),
    check: isDefault ? defaultLimit(packing) : bundleLimit(String(job.workdir)),
  };
  const isPersonal = isDefault && isPersonalFolder(root);
  if (isPersonal) packing.leftOut.push({ path: './', reason: REASONS.personal });
  const walked = isPersonal ? null : await walkIfSmall(packing, root, rules, isDefault && packing.isCheckedAtOnce(job));
  const tree = walked ?? { files: [], others: [] };
  const isInput = (location: string): boolean => sent.inputs.has(location);
  const isSent = (location: string, name: string): boolean =>
    sent.all.has(location) || (isDefault && !name.endsWith('/') && isLeftOutOfStep(packing, location, name, false));
  const unlessWritten = (test: typeof isSent): typeof isSent => {
    return (location, name) => packing.writtenReason(location, root) !== null || test(location, name);
  };
  const add = (names: readonly string[], skips: typeof isSent, maxBytes = MAX_ADDED_BYTES): void =>
    addFiles(packing, tree, { root, names, maxBytes, skips, parents: sent.parents });
  if (walked !== null) add(skippedTrackedFiles(packing, root), unlessWritten(isSent));
  // A cached job has no file times, so `make` would take a stale product for a current one.
  if (job.cache !== true) add(packing.options.productsIn?.(root) ?? [], (location) => sent.all.has(location));
  if (job.cache !== true || !startsBuildTool(job) || walked === null) add(namedFiles(root, job), unlessWritten(isInput), Infinity);
  await withholdFrom(packing, tree);
  addOutputFolders(packing, tree, root, job, sent.parents);
  return tree;
}

/** Null if the tree is above its limit and `mayGiveUp`. */
async function walkIfSmall(packing: Packing, root: string, rules: TreeRules, mayGiveUp: boolean): Promise<Tree | null> {
  const times = [...packing.times];
  const { length } = packing.leftOut;
  try {
    return await walkTree(packing, root, rules);
  } catch (error) {
    if (!mayGiveUp || !(error instanceof GridError) || error.code !== 'TOO_LARGE') throw error;
    packing.leftOut.splice(length, Infinity, { path: './', reason: REASONS.large });
    packing.times.clear();
    for (const [name, time] of times) packing.times.set(name, time);
    return null;
  }
}

function defaultLimit({ folder, options }: Packing): TreeRules['check'] {
  const { maxBytes, maxFiles } = DEFAULT_WORKDIR;
  const [all, none] = options.fromFlags === true ? ['--workdir .', '--no-workdir'] : ['`workdir: .`', '`workdir: false`'];
  return (entries, bytes) => {
    if (entries <= maxFiles && bytes <= maxBytes) return;
    const limit = bytes > maxBytes ? sizeText(maxBytes) : counted(maxFiles, 'file');
    throw new GridError('TOO_LARGE', `the default working directory ${folder} has more than ${limit}`, {
      fix: `to upload all of it, give ${all}; otherwise name a smaller folder, or give ${none}`,
    });
  };
}

/** The tracked files that the walk has left out, although they are neither a tool's nor in a hidden folder. */
function skippedTrackedFiles({ leftOut }: Packing, root: string): string[] {
  const isWanted = (name: string): boolean => !TOOL_FILE.test(name) && !/(^|\/)\.[^/]*\//.test(name);
  const filtered = leftOut.flatMap(({ path: name, reason }) => (reason === REASONS.hidden || reason === REASONS.ignored ? name : []));
  const skipped = new Set(filtered);
  if (!filtered.some(isWanted)) return [];
  const nested = filtered.flatMap((name) => /^(.*\/)\.git\/?$/.exec(name)?.[1] ?? []);
  return [...(repositoryOf(root) === null ? [] : ['']), ...nested]
    .flatMap((folder) => trackedIn(path.join(root, folder)).map((name) => folder + name))
    .filter((name) => (skipped.has(name) || parentsOf(name).some((parent) => skipped.has(`${parent}/`))) && isWanted(name));
}

/** The folder of a withheld file stays. */
async function withholdFrom(packing: Packing, tree: Tree): Promise<void> {
  const withheld = await withholdSecrets(packing, tree.files);
  if (withheld.size === 0) return;
  for (const file of tree.files.splice(0)) if (!withheld.has(file.path)) tree.files.push(file);
  for (const name of withheld) packing.times.delete(name);
  const present = new Set([...tree.files, ...tree.others].flatMap((entry) => parentsOf(`${entry.path}/`)));
  for (const folder of new Set([...withheld].flatMap((name) => parentsOf(name).slice(-1))))
    if (!present.has(folder)) tree.others.push({ type: 'folder', path: folder });
}

/**
 * Whether a file is left out of a pipeline step's working directory. It would add stale files to the step's input or, with `cache`, make
 * the step run again although nothing that it reads has changed.
 */
function isLeftOutOfStep(
  { options: { pipeline, outFolders = [] }, leftOut }: Packing,
  location: string,
  name: string,
  isDirectory: boolean,
): boolean {
  if (pipeline === undefined) return false;
  if (name === pipeline.file) return true;
  const source = isDirectory ? undefined : pipeline.sourceOf(name);
  if (isDirectory && isResultsFolder(location) && !outFolders.includes(location) && !pipeline.mayEnter(name))
    leftOut.push({ path: `${name}/`, reason: 'holds the results of an earlier job' });
  else if (!isDirectory && pipeline.isOfOthers(name))
    leftOut.push({ path: name, reason: `is used only by other steps, so ${pipeline.step} does not get it` });
  else if (source !== undefined)
    leftOut.push({ path: name, reason: `matches the outputs of ${source}, so ${pipeline.step} does not get the local file` });
  else return false;
  return true;
}
