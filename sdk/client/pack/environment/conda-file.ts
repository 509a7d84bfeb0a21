import { z } from 'zod';

import { CondaChannel, CondaPackage } from '#contract/environments/packages.ts';
import { GridError } from '#runtime/errors.ts';

import { type PackageFiles, parsed, quoted, warnOfUnknown } from './package-files.ts';

/** Reads an environment.yml, as people write it and as `conda env export` does. */

const Scalar = z.union([z.string(), z.number(), z.boolean()]).transform(String);

const CondaFile = z.object(
  {
    channels: z.array(z.string()).nullish(),
    dependencies: z
      .array(
        z.union([z.string(), z.strictObject({ pip: z.array(z.string()).nullable() })], {
          error: 'expected a package, or `pip:` and a list',
        }),
        'expected a list of packages',
      )
      .min(1, 'expected at least one package'),
    variables: z.record(z.string(), Scalar).nullish(),
    pip: z.never('belongs in the list of `dependencies`: write `- pip:` there, and indent its packages').optional(),
  },
  'expected a conda environment with `dependencies`',
);

export interface CondaEnvironment {
  readonly conda: string[];
  readonly channels: string[];
  /** The lines of its `pip` section. */
  readonly pip: string[];
  readonly variables: Record<string, string>;
}

export function condaPackage(text: string, where: string): string {
  const name = text
    .replaceAll(/\s+/g, ' ')
    .trim()
    .replace(/^defaults::/, '');
  return parsed(CondaPackage, name, `${where}: ${quoted(name)}`);
}

/** `defaults` stands for the builder's own channels, which are always searched. */
export function condaChannels(names: readonly string[], where: string): string[] {
  return names
    .map((name) => name.trim().replace(/^https:\/\/conda\.anaconda\.org\/([^/]+)\/?$/, '$1'))
    .filter((name) => name !== 'defaults' && name !== 'nodefaults')
    .map((name) => {
      if (!name.includes('://')) return parsed(CondaChannel, name, `${where}: ${quoted(name)}`);
      const fix = 'write the name of the channel; the builder’s conda configuration decides where it is';
      throw new GridError('BAD_SPEC', `${where}: the channel ${quoted(name)} is an address, not a name`, { fix });
    });
}

export async function readCondaFile(files: PackageFiles, name: string): Promise<CondaEnvironment> {
  // Most jobs need no parser of YAML.
  const { readJobFile } = await import('../read-job-file.ts');
  const source = await files.source(name);
  const value = await readJobFile(source, { verbatimFields: ['variables'], ifEmpty: 'list the packages under `dependencies`' });
  const { channels, dependencies, variables } = parsed(CondaFile, value, name);
  warnOfUnknown(value, ['name', 'prefix', 'channels', 'dependencies', 'variables'], name, (text) => files.warn(text));
  return {
    conda: dependencies.flatMap((each) => (typeof each === 'string' ? condaPackage(each, name) : [])),
    channels: condaChannels(channels ?? [], name),
    pip: dependencies.flatMap((each) => (typeof each === 'string' ? [] : (each.pip ?? []))),
    variables: variables ?? {},
  };
}
