import { z } from 'zod';

import type { EnvironmentRequest } from '#contract/environments/environment-request.ts';
import { NpmManifest, NpmPackages, withoutRegistry } from '#contract/environments/packages.ts';
import { GridError } from '#runtime/errors.ts';
import { path } from '#runtime/files/file-platform.ts';

import { besides, type PackageFiles, parsed, quoted } from './package-files.ts';

type NpmRequest = NonNullable<EnvironmentRequest['npm']>;

const LOCKFILES = ['package-lock.json', 'npm-shrinkwrap.json'];
const OTHER_LOCKFILES = ['yarn.lock', 'pnpm-lock.yaml', 'bun.lock', 'bun.lockb'];
const Manifest = z.object(NpmManifest.shape, 'expected a package.json');
const Lockfile = z.object(
  {
    packages: z.record(z.string(), z.looseObject({ link: z.boolean().optional() }), 'is missing: update the lockfile with npm 7 or newer'),
  },
  'expected a package-lock.json',
);

/** A package.json alone is resolved again. A lockfile is installed as it is. */
export async function readNpm(files: PackageFiles, names: readonly string[]): Promise<NpmRequest> {
  const other = names.find((name) => OTHER_LOCKFILES.includes(path.basename(name)));
  if (other !== undefined) {
    const fix = 'name package.json, or create a package-lock.json with `npm install --package-lock-only`';
    throw new GridError('BAD_SPEC', `${other} is the lockfile of another package manager`, { fix });
  }
  const isFile = (name: string): boolean => ['package.json', ...LOCKFILES].includes(path.basename(name));
  const file = names.find((name) => LOCKFILES.includes(path.basename(name))) ?? names.find(isFile);
  if (file === undefined) return { manifest: { dependencies: Object.fromEntries(names.flatMap(dependencyOf)) } };
  if (!names.every(isFile)) {
    throw new GridError('BAD_SPEC', `${file} cannot be combined with further packages`, { fix: 'add them to it with `npm install`' });
  }
  if (path.basename(file) === 'package.json') return { manifest: parsed(Manifest, await files.json(file), file) };
  const { packages } = parsed(Lockfile, await files.json(file), file);
  const linked = Object.keys(packages).find((location) => packages[location]?.link === true);
  if (linked !== undefined) {
    const fix = 'use the lockfile of a project without workspaces and local packages';
    throw new GridError('BAD_SPEC', `${file} links ${linked} to a local folder, which is not supported`, { fix });
  }
  const manifestFile = besides(file, 'package.json');
  const manifest = parsed(Manifest, await files.json(manifestFile), manifestFile);
  // The project's own name and version would make equal dependencies look like different environments.
  const own = parsed(Manifest, packages[''] ?? {}, file);
  return { manifest, packages: parsed(NpmPackages, withoutRegistry<unknown>({ ...packages, '': own }), file) };
}

function dependencyOf(text: string): [name: string, range: string][] {
  const [, name = '', range = '*'] = /^(@?[^@]*)(?:@(.+))?$/.exec(text) ?? [];
  const { error } = NpmManifest.safeParse({ dependencies: { [name]: range } });
  if (error === undefined) return [[name, range]];
  throw new GridError('BAD_SPEC', `${quoted(text)} is not a package of the npm registry`, {
    fix: 'write it as in lodash, lodash@4 or @scope/name@^1.2, or name a package.json or a package-lock.json',
  });
}
