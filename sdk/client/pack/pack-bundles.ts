import { isBucketUrl } from '#contract/data/buckets.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import { isOwnPath, mountPointOf } from '#contract/data/outer-inputs.ts';
import type { Bundle } from '#contract/jobs/process-fields.ts';
import { GridError } from '#runtime/errors.ts';
import { foldersAbove } from '#runtime/files/file-entry.ts';
import { path, realpathSync, statSync } from '#runtime/files/file-platform.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import { counted } from './amounts.ts';
import { pathBelow, placeOf, refuseExcludedTargets, withRealParent } from './find-inputs.ts';
import { addBundle, packTree } from './pack-tree.ts';
import { ARCHIVE, atField, type Packing } from './packing.ts';
import { rowFilesOf } from './sources/row-files.ts';
import { fileAt, type FoundFile, isFolder, modesAbove } from './walk-files.ts';
import { bundleLimit, type Tree, walkTree } from './walk-tree.ts';
import { listWorkdir, type SentOtherwise } from './workdir/list-workdir.ts';

/** The working directory and the shared inputs of a job, as file sets. */

const WORKDIR = 'working directory';

interface Placed {
  readonly location: string;
  /** The input's path in the working directory. */
  readonly place: string;
}

interface Input extends Placed {
  readonly given: string;
  readonly field: string;
}

/** Lists everything before it reads any file, so that a limit is reported at once. `shardFiles` are left out of the working directory, unless the command names them. */
export async function packBundles(packing: Packing, job: FileWork, shardFiles: readonly (Placed | FoundFile)[]): Promise<Bundle[]> {
  const inputs = inputsOf(packing, job.inputs ?? []);
  const trees: (readonly [Input, Tree])[] = [];
  for (const input of inputs) trees.push([input, await atField(input.field, listInput(packing, input))]);
  const bundles: Bundle[] = [];
  const given = job.workdir ?? (job.run === undefined ? false : undefined);
  const sent = [...inputs, ...shardFiles, ...(given === undefined ? tableFileOf(packing, job) : [])];
  const locationsOf = (files: typeof sent): Set<string> => new Set(files.map(({ location }) => location));
  const parents = new Set(sent.flatMap((each) => parentsOf('place' in each ? each.place : each.path)));
  const otherwise = { inputs: locationsOf(inputs), all: locationsOf(sent), parents };
  const workdir = given === false ? null : await atField('workdir', packWorkdir(packing, job, given, otherwise));
  if (workdir !== null) bundles.push(workdir);
  const own = new Set(packing.locations);
  for (const [input, tree] of trees) reportReplaced(packing, input, tree, own);
  for (const [position, [{ field, given: name, place }, tree]] of trees.entries()) {
    const relative = outerPathOf(packing, job, name);
    if (relative !== null) packing.outerInputs.push([position, place, relative]);
    const arrival = name.startsWith('..') ? ` (${relative === null ? 'only' : 'also'} as ${place})` : '';
    const bundle = await atField(field, addTree(packing, `input ${name}${arrival}`, tree));
    bundles.push({ ...bundle, readOnly: true });
  }
  return bundles;
}

/** The path by which the command finds an input outside the working directory, if a shard can have the input there. */
function outerPathOf({ folder, options }: Packing, { run, workdir, mounts }: FileWork, given: string): string | null {
  const root = path.resolve(folder, typeof workdir === 'string' ? workdir : '.');
  const location = path.resolve(folder, given);
  if (run === undefined || !isFolder(root) || pathBelow(root, location) !== null) return null;
  const relative = path.relative(root, location).split(path.sep).join('/');
  const target = path.isAbsolute(given) ? null : mountPointOf(relative);
  if (target !== null && !(mounts !== undefined && `${target}/`.startsWith('/data/'))) return relative;
  return options.startsLikeUser === true && isOwnPath(location) ? location : null;
}

/** An input from elsewhere takes precedence over a file of the working directory with the same path. */
function reportReplaced({ folder, leftOut }: Packing, { given }: Input, { files }: Tree, sent: ReadonlySet<string>): void {
  for (const file of files) {
    const own = path.join(folder, file.path);
    if (own !== file.location && sent.has(own)) leftOut.push({ path: file.path, reason: `is replaced by the input ${given}` });
  }
}

/** The files of rows to leave out of the working directory: with `cache`, a new row must not invalidate the other shards. */
function tableFileOf(packing: Packing, { cache, shards }: FileWork): Placed[] {
  const files = cache === true ? rowFilesOf(shards).map(({ name }) => path.resolve(packing.folder, name)) : [];
  return files.map((file) => ({ location: withRealParent(file), place: placeOf(packing, file) }));
}

function inputsOf(packing: Packing, paths: readonly string[]): Input[] {
  const inputs = new Map<string, Input>();
  for (const [n, given] of paths.entries()) {
    if (isBucketUrl(given)) continue;
    const field = `inputs[${n}]`;
    const resolved = path.resolve(packing.folder, given);
    const input = { given, field, location: withRealParent(resolved), place: placeOf(packing, resolved) };
    if (input.place === '') {
      throw new GridError('BAD_SPEC', `${given} would replace the whole working directory`, {
        path: field,
        fix: `name the files and folders in it, or use ${packing.options.fromFlags === true ? '--workdir' : '`workdir`'}`,
      });
    }
    if (packing.excludes(isFolder(resolved) ? `${input.place}/` : input.place, resolved)) continue;
    const other = inputs.get(input.place) ?? input;
    if (other.location !== input.location) {
      const message = `${other.given} and ${given} would both be ${input.place} in the working directory`;
      throw new GridError('BAD_SPEC', message, {
        path: field,
        fix: 'create a symbolic link with a different name to one of them, and give that link instead',
      });
    }
    inputs.set(input.place, other);
  }
  return [...inputs.values()];
}

/** A shared input is sent whole, hidden and git-ignored files included. A symbolic link that the user names is followed. */
async function listInput(packing: Packing, { given, field, location, place }: Input): Promise<Tree> {
  packing.step = `listing ${given}`;
  const check = bundleLimit(given);
  try {
    const real = realpathSync(location);
    refuseExcludedTargets(packing, [{ path: place, location }]);
    const above = foldersAbove(place, modesAbove(packing, { path: place, location }));
    if (statSync(real).isDirectory()) {
      const tree = await walkTree(packing, real, { prefix: `${place}/`, isFiltered: false, isSentOtherwise: () => false, check });
      refuseExcludedTargets(packing, tree.files);
      return { ...tree, others: [...above, ...(isEmpty(tree) ? [{ type: 'folder', path: place } as const] : tree.others)] };
    }
    const file = fileAt(real, place);
    if (file === null)
      throw new GridError('BAD_SPEC', `${given} is not a regular file or a folder`, { fix: 'save its data to a file first' });
    check(1, file.size);
    packing.times.set(place, file.modifiedMs);
    return { files: [file], others: above };
  } catch (error) {
    throw error instanceof GridError ? error : packing.unreadable(given, field, error);
  }
}

function isEmpty({ files, others }: Tree): boolean {
  return files.length + others.length === 0;
}

/** Null if there is nothing to send. */
async function packWorkdir(packing: Packing, job: FileWork, given: string | undefined, sent: SentOtherwise): Promise<Bundle | null> {
  packing.step = `listing the ${WORKDIR}`;
  const name = given ?? packing.folder;
  let tree: Tree;
  try {
    const root = realpathSync(path.resolve(packing.folder, name));
    const stats = statSync(root);
    if (!stats.isDirectory()) {
      if (stats.isFile() && ARCHIVE.test(name)) return await packWorkdirArchive(packing, root, name);
      throw new GridError('BAD_SPEC', `${name} is not a folder, or a .tar.gz, .tgz or .tar file`, { fix: 'name the folder that it is in' });
    }
    tree = await listWorkdir(packing, job, root, sent);
  } catch (error) {
    throw error instanceof Error && 'syscall' in error ? packing.unreadable(name, 'workdir', error) : error;
  }
  return isEmpty(tree) ? null : addTree(packing, WORKDIR, tree);
}

async function packWorkdirArchive(packing: Packing, location: string, name: string): Promise<Bundle | null> {
  packing.locations.push(location);
  const { packArchive } = await import('./tar-bundle.ts');
  const { sets, files } = await packArchive(packing, location, name);
  if (sets.length === 0) return null;
  const bundle = addBundle(packing, { label: WORKDIR, contents: counted(files, 'file') }, sets);
  bundleLimit(WORKDIR)(files, bundle.object.size);
  return bundle;
}

async function addTree(packing: Packing, label: string, tree: Tree): Promise<Bundle> {
  const bundle = await packTree(packing, label, tree);
  // The listing counts towards the size too.
  bundleLimit(label)(tree.files.length, bundle.object.size);
  return bundle;
}
