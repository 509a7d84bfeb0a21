import { readFileSync, realpathSync, statSync } from 'node:fs';
import { createRequire, isBuiltin } from 'node:module';
import path from 'node:path';

import { z } from 'zod';

import { GridError, ifPossible } from '#runtime/errors.ts';

/**
 * Finds what a module needs, without running it. The search is textual, so it also follows an import in a comment. It keeps only what exists
 * on this machine.
 */

export interface ModuleFiles {
  /** By real path: the module, what it imports, and their package.json files. */
  readonly files: ReadonlyMap<string, Buffer>;
  /** The imported npm packages by name, each with the file that imports it. */
  readonly packages: ReadonlyMap<string, string>;
}

const SPECIFIER = /\b(?:from|import|(?:import|require|(?:require|meta)\.resolve|new URL)\s*\()\s*(['"`])([^'"`\n]+)\1/g;
const TYPE_IMPORT = /\b(?:import|export)\s+type\s+(?:\{[^}]*\}|\*(?:\s+as\s+\w+)?|\w+)\s*from\s*['"][^'"]+['"]/g;
const SCRIPT = /\.[cm]?[jt]s$/;
const PACKAGE_NAME = /^(?:@[\w.-]+\/)?\w[\w.-]*(?=\/|$)/;

const Ranges = z.record(z.string(), z.string()).optional();
const Manifest = z.object({
  name: z.string().optional(),
  version: z.string().optional(),
  dependencies: Ranges,
  devDependencies: Ranges,
  optionalDependencies: Ranges,
});

/** npm's record of what it has installed. */
const Installed = z.object({ packages: z.record(z.string(), z.object({ resolved: z.string().optional() })) });
const PUBLIC_REGISTRY = /^https:\/\/registry\.(npmjs\.org|yarnpkg\.com)\//;

function isFile(file: string): boolean {
  return ifPossible(() => statSync(file).isFile()) ?? false;
}

/** The nearest file with this relative path, in the folder of `file` or above it. */
function findAbove(file: string, name: string): string | undefined {
  const folder = path.dirname(file);
  if (isFile(path.join(folder, name))) return path.join(folder, name);
  return folder === file ? undefined : findAbove(folder, name);
}

function resolveLocal(specifier: string, importer: string): string | undefined {
  return ifPossible(() => createRequire(importer).resolve(specifier));
}

const isInstalled = (file: string): boolean => file.split(path.sep).includes('node_modules');

/** @param entry a real path */
export function moduleFiles(entry: string): ModuleFiles {
  const files = new Map<string, Buffer>();
  const packages = new Map<string, string>();
  const found = new Set([entry]);
  for (const file of found) {
    const bytes = readFileSync(file);
    files.set(file, bytes);
    if (file !== entry && !SCRIPT.test(file)) continue;
    found.add(findAbove(file, 'package.json') ?? file);
    for (const [, , specifier = ''] of bytes.toString().replaceAll(TYPE_IMPORT, '').matchAll(SPECIFIER)) {
      const local = /^(\.\.?(\/|$)|#)/.test(specifier) ? resolveLocal(specifier, file) : undefined;
      const name = isBuiltin(specifier) ? undefined : PACKAGE_NAME.exec(specifier)?.[0];
      if (local !== undefined && path.isAbsolute(local)) found.add(local);
      else if (name !== undefined && findAbove(file, `node_modules/${name}/package.json`) !== undefined) packages.set(name, file);
    }
  }
  return { files, packages };
}

function readManifest(file: string | undefined): z.infer<typeof Manifest> {
  try {
    return file === undefined ? {} : Manifest.parse(JSON.parse(readFileSync(file, 'utf8')));
  } catch (cause) {
    throw new GridError('BAD_SPEC', `${file} is not a valid package.json`, { path: 'module', fix: 'correct it', cause });
  }
}

/** The address from which npm has downloaded the package with this package.json, if it has recorded one. */
function resolvedOf(manifest: string): string | undefined {
  const record = findAbove(manifest, 'node_modules/.package-lock.json');
  if (record === undefined) return undefined;
  const location = path.relative(path.dirname(path.dirname(record)), path.dirname(manifest)).replaceAll(path.sep, '/');
  return ifPossible(() => Installed.parse(JSON.parse(readFileSync(record, 'utf8'))).packages[location]?.resolved);
}

/**
 * The installed version of an imported package, as `NAME@VERSION`.
 *
 * @throws GridError BAD_SPEC if it did not come from the public registry, which may have an unrelated package of that name
 */
export function pinnedPackage(name: string, importer: string): string {
  const installed = realpathSync(findAbove(importer, `node_modules/${name}/package.json`) ?? '');
  const { dependencies, devDependencies, optionalDependencies } = readManifest(findAbove(importer, 'package.json'));
  const range = { ...devDependencies, ...optionalDependencies, ...dependencies }[name] ?? '';
  const { name: published = name, version } = readManifest(installed);
  const resolved = resolvedOf(installed);
  const isPrivate = resolved === undefined ? /[:/]/.test(range) && !/^(npm|catalog):/.test(range) : !PUBLIC_REGISTRY.test(resolved);
  if (version === undefined || !isInstalled(installed) || isPrivate) {
    throw new GridError('BAD_SPEC', `${importer} imports ${name}, which was not installed from the public npm registry`, {
      path: 'module',
      fix: 'import its files by a relative path, bundle the module first, or give your package-lock.json, which has its hash, as `environment.npm`',
    });
  }
  return published === name ? `${name}@${version}` : `${name}@npm:${published}@${version}`;
}
