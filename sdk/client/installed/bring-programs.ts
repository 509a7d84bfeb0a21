import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';

import type { FileWork } from '#contract/jobs/job-file.ts';
import { EnvironmentError, totalSize } from '#runtime/environments/manifest.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { installedPackages, settingsOf } from '#runtime/os/debian-packages.ts';
import { shellWord } from '#runtime/os/shell-word.ts';
import { startOf } from '#runtime/secrets/looks-secret.ts';

import { counted, listed, sizeText } from '../pack/amounts.ts';
import type { PackedEnvironment } from '../pack/environment/packed-environment.ts';
import type { Packing } from '../pack/packing.ts';
import { isFolder } from '../pack/walk-files.ts';
import { sharedReason } from './installation-folder.ts';
import { locateProgram, searchedFolders, SHELL_WORD, type Variables } from './locate-program.ts';
import { packSystemTree } from './pack-system-tree.ts';
import { PackageIndex } from './package-index.ts';
import { ProgramFiles } from './program-files.ts';
import { shippedSettings } from './shipped-settings.ts';
import { placeOf, SystemTree } from './system-tree.ts';

/** The dynamic loader searches these folders without a cache. */
const DEFAULT_LIBRARIES = /^(\/usr)?\/lib(32|64)?(\/[^/]+-linux-[^/]+)?$/;

const WITHOUT_DPKG =
  'this machine has no dpkg database, so a brought program gets only its libraries, its own folders and the time zones. Without its other ' +
  'data, such as fonts or plug-ins, results may differ: compare one with a local run, and bring the missing folders too';

const realPathOf = (location: string): string => ifPossible(() => realpathSync(location)) ?? '';

/** Adds a program, a folder or a Debian package. */
function addNamed(name: string, folder: string, files: ProgramFiles, index: PackageIndex, variables: Variables): void {
  const given = name.replace(/^~(?=\/|$)/, () => homedir());
  const program = locateProgram(given, folder, variables) ?? locateProgram(path.resolve(folder, given), folder, variables);
  const location = path.resolve(folder, given);
  if (program !== undefined) return files.addProgram(program);
  if (isFolder(location)) {
    const reason = sharedReason(realPathOf(location));
    const fix = 'name the program, or the folder that holds only its installation';
    if (reason !== undefined) throw new GridError('BAD_SPEC', `${location} ${reason}, so it is not sent`, { fix });
    files.addFolder(realPathOf(location));
    files.programFolders.add(path.join(location, 'bin')).add(location);
    return;
  }
  const packages = index.named([name]);
  if (packages.length > 0) return files.addPackages(packages);
  if (existsSync(location)) throw new GridError('BAD_SPEC', `${name} is not executable`, { fix: 'name a program or its folder' });
  throw new GridError('NOT_FOUND', `${name} is not a program, a folder or a Debian package on this machine`, {
    fix: 'install it here, or give its path',
  });
}

/** The search paths, and the user's variables that name a place in an installation, such as JAVA_HOME. */
function variablesOf(tree: SystemTree, files: ProgramFiles, variables: Variables): Record<string, string> {
  const used = new Set([...tree.files.keys(), ...tree.links.keys()].map((file) => path.dirname(file)));
  function searchPath(folders: readonly string[]): string {
    const sent = folders.filter((folder) => path.isAbsolute(folder) && used.has(realPathOf(folder)));
    return [...new Set(sent.map((folder) => placeOf(tree.follow(folder) ?? folder)))].join(':');
  }
  const places = Object.entries(variables).flatMap(([name, value = '']) => {
    const real = /^(?!CORPGRID_|TMP)[A-Z]\w*(HOME|ROOT|DIR|PREFIX)$/.test(name) && path.isAbsolute(value) ? realPathOf(value) : '';
    return tree.has(real) && (files.isInstalled(real) || tree.has(`${real}/bin/java`)) ? [[name, placeOf(real)] as const] : [];
  });
  // These folders need LD_LIBRARY_PATH: the loader's cache is not sent, and an RPATH misses a folder that has another path in a shard.
  const folders = new Set(Array.from(files.libraries, (library) => path.dirname(library)));
  const unlisted = [...folders].filter((folder) => !files.isInstalled(folder) || placeOf(folder) !== folder);
  const configured = [...tree.files.keys()]
    .filter((file) => file.startsWith('/etc/ld.so.conf.d/'))
    .flatMap((file) => readFileSync(file, 'utf8').split('\n'));
  const found = [...unlisted, ...configured].filter((folder) => !DEFAULT_LIBRARIES.test(folder));
  const libraries = searchPath([...(variables['LD_LIBRARY_PATH']?.split(':') ?? []), ...found]);
  const named = [...files.programFolders].filter((folder) => realPathOf(folder) !== '/usr/bin');
  return {
    ...Object.fromEntries(places),
    PATH: searchPath([...named, ...searchedFolders(variables), '/usr/bin', '/bin']),
    ...(libraries !== '' && { LD_LIBRARY_PATH: libraries }),
  };
}

/** The command, with the paths that the files of `--bring` have in a shard. @throws GridError if its program is not among them */
function commandOf({ folder, options }: Packing, { run, env }: FileWork, tree: SystemTree, searchPath = ''): FileWork['run'] {
  const isSent = (location: string): boolean => tree.files.has(realPathOf(location)) && tree.follow(location) !== undefined;
  const placed = (text: string): string =>
    text.replaceAll(SHELL_WORD, (word) => (path.isAbsolute(word) && isSent(word) ? placeOf(word) : word));
  if (run === undefined || typeof run === 'string') return run && placed(run);
  const [program = ''] = run;
  const isFound = searchPath.split(':').some((each) => isSent(path.join(each.replace(/^\/brought/, ''), program)));
  if (!isFound && !/[/{]/.test(program) && env?.['PATH'] === undefined) {
    throw new GridError('BAD_SPEC', `the command starts ${program}, but its shards have only the brought programs and basic tools`, {
      fix: options.fromFlags === true ? `add --bring ${shellWord(program)}` : `add ${program} to \`bring\``,
    });
  }
  return run.map((word, n) => {
    const location = path.resolve(folder, word);
    if (!(n === 0 ? word.includes('/') : path.isAbsolute(word)) || !isSent(location)) return placed(word);
    // A script of the project expects the project's files beside it.
    return !/^(\.\.)?\//.test(word) && startOf(location).startsWith('#!') ? word : placeOf(location);
  });
}

function contentsOf({ installations, packages }: ProgramFiles, { files }: SystemTree): string {
  const places = Array.from(installations, (each) => {
    return `${each}${files.has(each) ? ' without its folder' : ''}${placeOf(each) === each ? '' : ` (as ${placeOf(each)})`}`;
  });
  const parts = [...places, packages.size > 0 ? counted(packages.size, 'Debian package') : 'libraries'];
  return `${parts.join(', ')}; ${counted(files.size, 'file')} (${sizeText(totalSize([...files.values()]))} unpacked)`;
}

/**
 * Packs programs of this machine as an environment of the layout `root`, in which their files keep their paths.
 *
 * @throws GridError BAD_SPEC, NOT_FOUND, TOO_LARGE, BAD_CONFIGURATION
 */
export async function bringPrograms(packing: Packing, job: FileWork, names: readonly string[]): Promise<PackedEnvironment> {
  const { arch } = process;
  if (process.platform !== 'linux' || (arch !== 'x64' && arch !== 'arm64')) {
    throw new GridError('BAD_SPEC', 'only Linux on x64 or arm64 can send its programs', {
      fix: 'name a conda package or an image instead',
    });
  }
  const { variables = process.env } = packing.options;
  packing.step = `finding the files of ${listed(names)}`;
  const index = new PackageIndex(await installedPackages());
  const tree = new SystemTree(await settingsOf(index.all));
  const files = new ProgramFiles(packing, index, tree, variables);
  try {
    files.addBasics();
    await files.complete();
    // Every system has changed some settings of its basic packages, such as /etc/profile.
    tree.refused.clear();
    for (const name of names) addNamed(name, packing.folder, files, index, variables);
    await files.complete();
    const kind = { layout: 'root', platform: `linux-${arch}` } as const;
    const description = { ...kind, variables: variablesOf(tree, files, variables) };
    const run = commandOf(packing, job, tree, description.variables['PATH']);
    packing.step = `packing ${listed(names)}`;
    const { id, object } = await packSystemTree(packing, tree, await shippedSettings(packing, files.packages, tree), description);
    for (const [location, reason] of tree.refused) packing.leftOut.push({ path: location, reason });
    if (index.all.length === 0) packing.warnings.push(WITHOUT_DPKG);
    packing.parts.push({ label: `brought ${listed(names)}`, contents: contentsOf(files, tree), objects: [object] });
    const movedLibraries = [...files.libraries].flatMap((each) => (placeOf(each) === each ? [] : [each, path.dirname(each)]));
    return { built: { ...kind, id, archive: object.ref }, movedLibraries, changes: { run }, variables: job.env ?? {} };
  } catch (cause) {
    if (!(cause instanceof EnvironmentError)) throw cause;
    throw new GridError('TOO_LARGE', `${listed(names)} cannot be sent: ${cause.message}`, { fix: 'name a smaller folder', cause });
  }
}
