import { z } from 'zod';

import { Sha256 } from '../primitives.ts';
import { EnvironmentPlatform } from './built-environment.ts';
import {
  checkNpmJson,
  CondaChannel,
  ImageReference,
  MAX_LOCK_LENGTH,
  MAX_PACKAGES,
  NpmManifest,
  NpmPackages,
  PipRequirement,
} from './packages.ts';
import { SystemVersion } from './system-version.ts';

const LockedCondaPackage = z.strictObject({
  channel: CondaChannel,
  /** The path below the channel, such as `noarch/six-1.17.0-pyhd8ed1ab_0.conda`. */
  file: z
    .string()
    .max(300)
    .regex(/^[\w-]+\/\w[\w.+!=-]*\.(conda|tar\.bz2)$/, 'expected SUBDIR/NAME-VERSION-BUILD.conda'),
  /** Absent if the channel lists none. */
  sha256: Sha256.optional(),
});
export type LockedCondaPackage = z.infer<typeof LockedCondaPackage>;

/**
 * The exact packages that a request was resolved to. A build from a lock resolves nothing. A lock names channels, but neither the address of
 * a package source nor credentials, so it works with any mirror.
 */
export const EnvironmentLock = z
  .strictObject({
    version: z.literal(1, 'expected 1, the only version of environment locks'),
    platform: EnvironmentPlatform,
    /** The glibc or macOS that the packages were chosen for. Absent if every agent has it. */
    minSystem: SystemVersion.optional(),
    /** In the order of installation. */
    conda: z.array(LockedCondaPackage).min(1).max(MAX_PACKAGES).optional(),
    pip: z.array(PipRequirement).max(MAX_PACKAGES).optional(),
    npm: z.strictObject({ manifest: NpmManifest, packages: NpmPackages }).superRefine(checkNpmJson).optional(),
    image: ImageReference.refine((image) => image.includes('@'), 'expected an image with its digest').optional(),
  })
  .refine(
    ({ conda, pip, npm, image }) => (image === undefined ? conda !== undefined : (conda ?? pip ?? npm) === undefined),
    'expected either `image`, or `conda` with optional `pip` and `npm`',
  )
  .refine((lock) => JSON.stringify(lock).length <= MAX_LOCK_LENGTH, 'the lock is larger than 2 MiB');
export type EnvironmentLock = z.infer<typeof EnvironmentLock>;
