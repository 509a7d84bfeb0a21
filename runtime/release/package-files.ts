import { existsSync, realpathSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { createRequire, isBuiltin } from 'node:module';
import path from 'node:path';

import { ROOT } from '#runtime/programs/locations.js';

import { compileSource } from './compile-source.ts';
import { allKoffiBinaries, ownKoffiBinaries } from './koffi-binaries.ts';
import { NODE_LOCKFILE } from './locked-packages.ts';

/** Selects the files of an agent package from this installation, which is a clone or an installed npm package. */

export interface PackageContents {
  /** The path of the machine's CLI. */
  readonly entry: string;
  readonly files: ReadonlyMap<string, Buffer>;
}

const ENTRY = 'bin/machine.ts';
/** Installed with an engine, when a machine needs one. */
const ENGINE_PACKAGES = new Set(['node-llama-cpp']);

/** The commands that need the coordinator's code or a complete installation. Each of these modules is imported on demand. */
const LEFT_OUT = /^bin\/commands\/(?:coordinator\/run-[\w-]+|run-doctor)\.[jt]s$/;
const LEFT_OUT_STUB = `import { leftOut } from '#runtime/release/left-out.ts';
throw leftOut();
`;

const IS_SOURCE = /\.[jt]s$/;
/** Static and dynamic imports, except those of types, and the programs of child processes. */
const IMPORT =
  /^(?:import|export) (?!type )(?:[^'";]*? from )?['"]([^'"]+)['"]|\bimport\(['"]([^'"]+)['"]\)|\bnew URL\('(\.[^']+\.main\.[jt]s)'/gm;
const CODE_OR_LICENSE_FILE = /\.(?:[cm]?js|json|wasm)$|^licen[cs]e/i;
/** Folders that are skipped, but only at the top of a package. Deeper ones may hold its code, as yaml's `dist/doc` does. */
const DEVELOPMENT_FOLDER = /^(?:tests?|benchmarks?|examples?|docs?)$/;

const inPackage = (file: string, folder = ROOT): string => path.relative(folder, file).replaceAll(path.sep, '/');

/** Leaves out hidden folders and installed packages, and the direct subfolders that match `skipped`. */
async function filesBelow(folder: string, skipped?: RegExp): Promise<string[]> {
  const skips = (name: string): boolean => name === 'node_modules' || name.startsWith('.') || skipped?.test(name) === true;
  const files: string[] = [];
  for (const entry of await readdir(folder, { withFileTypes: true })) {
    const file = path.join(folder, entry.name);
    if (entry.isFile()) files.push(file);
    else if (entry.isDirectory() && !skips(entry.name)) files.push(...(await filesBelow(file)));
  }
  return files;
}

const compiledName = (name: string): string => name.replace(/\.ts$/, '.js');

/** A file of this installation as it is packed: compiled, if it is TypeScript. */
export async function readCompiled(file: string): Promise<Buffer> {
  return file.endsWith('.ts') ? Buffer.from(compileSource(await readFile(file, 'utf8'))) : readFile(file);
}

/** The CLI without the coordinator, all of agent/, what those import, and the npm packages that they need. */
export async function agentPackageContents(warn: (message: string) => void): Promise<PackageContents> {
  const agent = await filesBelow(path.join(ROOT, 'agent'));
  const own = new Set([path.join(ROOT, 'package.json'), path.join(ROOT, ENTRY), ...agent.filter((file) => !file.endsWith('.d.ts'))]);
  // `run` describes an active environment with the Python client's code.
  for (const file of await filesBelow(path.join(ROOT, 'sdk/python/src/corpgrid'))) if (/\.(py|json)$/.test(file)) own.add(file);
  own.add(path.join(ROOT, 'runtime/programs/npm/package-lock.json')).add(NODE_LOCKFILE);
  // No import names koffi, which is loaded on first use.
  const packages = new Set(['koffi']);
  const files = new Map<string, Buffer>();
  for (const file of own) {
    if (LEFT_OUT.test(inPackage(file))) {
      files.set(compiledName(inPackage(file)), Buffer.from(compileSource(LEFT_OUT_STUB)));
      continue;
    }
    files.set(compiledName(inPackage(file)), await readCompiled(file));
    if (!IS_SOURCE.test(file)) continue;
    for (const [, fixed, dynamic, child] of (await readFile(file, 'utf8')).matchAll(IMPORT)) {
      const specifier = fixed ?? dynamic ?? child ?? '';
      if (/^[.#]/.test(specifier)) own.add(createRequire(file).resolve(specifier));
      else if (!isBuiltin(specifier)) packages.add(specifier.split('/', specifier.startsWith('@') ? 2 : 1).join('/'));
    }
  }
  const needed = [...packages].filter((name) => !ENGINE_PACKAGES.has(name)).sort();
  for (const [target, folder] of await placePackages(needed)) {
    for (const file of await filesBelow(folder, DEVELOPMENT_FOLDER)) {
      if (CODE_OR_LICENSE_FILE.test(path.basename(file))) files.set(`${target}/${inPackage(file, folder)}`, await readFile(file));
    }
  }
  const binaries = await allKoffiBinaries().catch((error: Error) => {
    warn(`the agent package has koffi only for this platform, so other platforms will lack GPU back ends or a sandbox: ${error.message}`);
    return ownKoffiBinaries();
  });
  for (const [name, bytes] of binaries) files.set(`node_modules/koffi/build/koffi/${name}`, bytes);
  return { entry: compiledName(ENTRY), files };
}

interface Manifest {
  readonly dependencies?: object;
  readonly peerDependencies?: object;
  readonly peerDependenciesMeta?: Readonly<Record<string, { readonly optional?: boolean }>>;
}

/**
 * Lays out these packages and their dependencies as npm would: at the top, or below the dependent if another version is in the way.
 * Optional dependencies are left out, because they are native add-ons for one platform.
 *
 * @returns folders in the package, with their place on disk
 */
async function placePackages(names: readonly string[]): Promise<Map<string, string>> {
  const placed = new Map<string, string>();
  const queue = names.map((name) => ({ name, from: ROOT, parents: [] as string[] }));
  for (const { name, from, parents } of queue) {
    const folder = findPackage(name, from);
    const places = [...parents.map((parent) => `${parent}/node_modules/${name}`), `node_modules/${name}`];
    const visible = places.find((place) => placed.has(place));
    if (visible !== undefined && placed.get(visible) === folder) continue;
    const target = (visible === undefined ? places.at(-1) : places[0]) ?? '';
    placed.set(target, folder);
    const manifest = JSON.parse(await readFile(path.join(folder, 'package.json'), 'utf8')) as Manifest;
    const peers = Object.keys(manifest.peerDependencies ?? {}).filter((peer) => manifest.peerDependenciesMeta?.[peer]?.optional !== true);
    const above = visible === undefined ? [target] : [target, ...parents];
    for (const dependency of [...Object.keys(manifest.dependencies ?? {}), ...peers])
      queue.push({ name: dependency, from: folder, parents: above });
  }
  return placed;
}

function findPackage(name: string, from: string): string {
  const folders = createRequire(path.join(from, 'package.json')).resolve.paths(`${name}/`) ?? [];
  const found = folders.map((folder) => path.join(folder, name)).find((folder) => existsSync(path.join(folder, 'package.json')));
  if (found === undefined) throw new Error(`the agent needs the package ${name}, which is not installed for ${from}`);
  return realpathSync(found);
}
