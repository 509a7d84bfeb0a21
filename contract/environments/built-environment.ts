import { z } from 'zod';

import type { System } from '../jobs/requirements.ts';
import { Body, Label, ObjectRef, Sha256 } from '../primitives.ts';
import { isOlder, SystemVersion } from './system-version.ts';

/** An environment that is ready to be mounted, as specs and commands name it. docs/reference/file-formats.md describes the archive. */

export const EnvironmentPlatform = z.enum(['linux-x64', 'linux-arm64', 'win32-x64', 'darwin-arm64', 'darwin-x64']);
export type EnvironmentPlatform = z.infer<typeof EnvironmentPlatform>;

/** On Linux a `prefix` is mounted at ENVIRONMENT_PATH, beside the machine's own programs. A `root` replaces them. */
export const EnvironmentLayout = z.enum(['prefix', 'root']);
export type EnvironmentLayout = z.infer<typeof EnvironmentLayout>;

export const ENVIRONMENT_PATH = '/corpgrid/env';
/** Where a `root` with a network sees the machine's /etc/ssl/certs. */
export const AUTHORITIES_PATH = '/corpgrid/authorities';
/** The folder of the working directory that has the metadata and the commands of a job's own Python projects. A sandbox may move it. */
export const PROJECT_FOLDER = '.corpgrid-python';
/** Each command in that folder needs a mount. */
export const MAX_PYTHON_COMMANDS = 800;
/**
 * Python reads this file in the `PYTHON_PACKAGES` of a `prefix` at its start, whatever PYTHONPATH is. An agent puts an empty one there, and a
 * sandbox mounts that of `PROJECT_FOLDER` over it.
 */
export const PYTHON_STARTUP = 'corpgrid-startup.pth';
export const PYTHON_PACKAGES = /^lib\/python3\.\d{1,2}t?\/site-packages$/;

/** As the program of a `run` list, this stands for the entrypoint of the job's image. Without arguments, the image's command follows. */
export const IMAGE_ENTRYPOINT = '/corpgrid/entrypoint';

export const BuiltEnvironment = z.strictObject({
  /** The SHA-256 of its manifest. */
  id: Sha256,
  archive: ObjectRef,
  platform: EnvironmentPlatform,
  layout: EnvironmentLayout,
  /** From its lock. */
  minSystem: SystemVersion.optional(),
});
export type BuiltEnvironment = z.infer<typeof BuiltEnvironment>;

/** The environment of an attempt. An agent shares cached files only between the environments of one tenant. */
export const EnvironmentOrder = z.strictObject({ id: Sha256, archive: Body, tenant: Label });
export type EnvironmentOrder = z.infer<typeof EnvironmentOrder>;

/** The feature of agents that can mount a layout. */
export const LAYOUT_FEATURES: Readonly<Record<EnvironmentLayout, string>> = { prefix: 'environments', root: 'environment-images' };

export function archOf(platform: EnvironmentPlatform): 'x64' | 'arm64' {
  return platform.endsWith('-x64') ? 'x64' : 'arm64';
}

export function systemOf(platform: EnvironmentPlatform): System {
  return platform.split('-')[0] as System;
}

/** As in `EnvironmentPlatform`, also for a machine that no environment can be built for. */
export function platformOf({ os, arch }: { readonly os: string; readonly arch: string }): string {
  return `${os}-${arch}`;
}

/** The layouts that an agent with these features can mount. */
export function layoutsOf(features: readonly string[] = []): EnvironmentLayout[] {
  return EnvironmentLayout.options.filter((layout) => features.includes(LAYOUT_FEATURES[layout]));
}

/** Whether a machine's glibc or macOS is new enough for the packages of an environment. */
export function hasSystemFor({ minSystem }: Pick<BuiltEnvironment, 'minSystem'>, systemVersion = '0'): boolean {
  return minSystem === undefined || !isOlder(systemVersion, minSystem);
}

export function canMount(
  machine: {
    readonly os: string;
    readonly arch: string;
    readonly features?: readonly string[] | undefined;
    readonly systemVersion?: string | undefined;
  },
  built: Pick<BuiltEnvironment, 'platform' | 'layout' | 'minSystem'>,
): boolean {
  return (
    platformOf(machine) === built.platform &&
    layoutsOf(machine.features).includes(built.layout) &&
    hasSystemFor(built, machine.systemVersion)
  );
}
