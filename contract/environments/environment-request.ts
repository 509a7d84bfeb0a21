import { z } from 'zod';

import { EnvironmentPlatform } from './built-environment.ts';
import { EnvironmentLock } from './environment-lock.ts';
import {
  checkNpmJson,
  CondaChannel,
  CondaPackage,
  ImageReference,
  MAX_PACKAGES,
  NpmManifest,
  NpmPackages,
  PipRequirement,
} from './packages.ts';

/** The feature of an agent that can build environments. */
export const ENVIRONMENT_BUILDS = 'environment-builds';

/** The feature of a builder that builds for other platforms than its own. */
export const CROSS_BUILDS = 'cross-builds';

export const MAX_CHANNELS = 16;

/** What a job asks for: packages, an image, or a lock. The client has already read the files that a job file names. */
export const EnvironmentRequest = z
  .strictObject({
    conda: z.array(CondaPackage).min(1).max(MAX_PACKAGES).optional(),
    /** Searched before the builder's own channels. */
    channels: z.array(CondaChannel).min(1).max(MAX_CHANNELS).optional(),
    /** The CUDA version of the machines' drivers, by which conda and uv choose packages for GPUs. */
    cuda: z
      .string()
      .regex(/^\d{1,2}(\.\d{1,2})?$/, 'expected a CUDA version, such as 12 or 12.4')
      .optional(),
    pip: z.array(PipRequirement).min(1).max(MAX_PACKAGES).optional(),
    /** Limit the versions of Python packages without installing them. */
    pipConstraints: z.array(PipRequirement).min(1).max(MAX_PACKAGES).optional(),
    /** Replace what Python packages declare about these dependencies. With a marker that is never true, the dependency is left out. */
    pipOverrides: z.array(PipRequirement).min(1).max(MAX_PACKAGES).optional(),
    /** Its Python ignores the packages in the home folder, as that of a virtual environment does. */
    isolated: z.literal(true).optional(),
    npm: z.strictObject({ manifest: NpmManifest, packages: NpmPackages.optional() }).superRefine(checkNpmJson).optional(),
    image: ImageReference.optional(),
    lock: EnvironmentLock.optional(),
  })
  .superRefine((request, context) => {
    const given = Object.entries(request).flatMap(([name, value]) => (value === undefined ? [] : name));
    const alone = given.find((name) => name === 'image' || name === 'lock');
    const other = given.find((name) => name !== alone);
    if (alone !== undefined && other !== undefined) {
      context.addIssue({ code: 'custom', path: [alone], message: `cannot be combined with ${other}: it is the whole environment` });
    } else if (alone === undefined && (request.conda ?? request.pip ?? request.npm) === undefined) {
      context.addIssue({ code: 'custom', message: 'it names no packages: expected `conda`, `pip`, `npm`, `image` or `lock`' });
    }
  });
export type EnvironmentRequest = z.infer<typeof EnvironmentRequest>;

/** The work of a build job. */
export const BuildOrder = z.strictObject({ request: EnvironmentRequest, platform: EnvironmentPlatform });
export type BuildOrder = z.infer<typeof BuildOrder>;

export function imageOf({ image, lock }: EnvironmentRequest): string | undefined {
  return image ?? lock?.image;
}

const MAX_NAME_LENGTH = 100;

/** A request in one line, such as `conda: python=3.12 numpy; pip: requests`. */
export function environmentName(request: EnvironmentRequest): string {
  const name = imageOf(request) === undefined ? packageList(request) : `image: ${imageOf(request)}`;
  return name.length <= MAX_NAME_LENGTH ? name : `${name.slice(0, MAX_NAME_LENGTH - 1)}…`;
}

function packageList({ conda = [], pip = [], npm, lock }: EnvironmentRequest): string {
  if (lock !== undefined) {
    const fromNpm = Object.keys(lock.npm?.packages ?? {}).filter((location) => location !== '');
    return `lock of ${(lock.conda?.length ?? 0) + (lock.pip?.length ?? 0) + fromNpm.length} packages`;
  }
  const lists = {
    conda,
    pip: pip.map((line) => line.replace(/(;|@| --hash).*/, '').trimEnd()),
    npm: Object.keys({ ...npm?.manifest.dependencies, ...npm?.manifest.devDependencies }),
  };
  const parts = Object.entries(lists).flatMap(([tool, names]) => (names.length === 0 ? [] : `${tool}: ${names.join(' ')}`));
  return parts.join('; ') || 'npm';
}
