import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { z } from 'zod';

import { ROOT } from '#runtime/programs/locations.js';

import { type PinnedArchive, pinnedBuilds } from './pinned-archives.ts';

/** Pins Node's own build for each platform. */
export const NODE_LOCKFILE = path.join(ROOT, 'runtime/programs/node/package-lock.json');

/** A package of an npm lockfile. Its hash lets a machine take it from a coordinator without trusting that coordinator. */
export interface LockedPackage {
  /** The package's folder, such as `node_modules/a/node_modules/b`. */
  readonly folder: string;
  readonly name: string;
  readonly version: string;
  /** The hash of the package's tarball, in hex. */
  readonly sha512: string;
  readonly optional?: true;
}

export interface Platform {
  readonly os: string;
  readonly cpu: string;
}

const Names = z.union([z.string().transform((name) => [name]), z.array(z.string())]).optional();
const Entry = z.object({
  name: z.string().optional(),
  version: z.string().optional(),
  integrity: z.string().optional(),
  os: Names,
  cpu: Names,
  libc: Names,
  optional: z.boolean().optional(),
});
const Lockfile = z.object({ packages: z.record(z.string(), Entry) });

function allows(names: readonly string[] | undefined, name: string): boolean {
  return names === undefined || (!names.includes(`!${name}`) && (names.includes(name) || names.every((each) => each.startsWith('!'))));
}

/** The packages of a lockfile: all of them, or those that npm would install on one platform, which on Linux has glibc. */
export function lockedPackages(file: string, platform?: Platform): LockedPackage[] {
  const { packages } = Lockfile.parse(JSON.parse(readFileSync(file, 'utf8')));
  return Object.entries(packages).flatMap(([folder, { name, version = '', integrity = '', os, cpu, libc, optional }]) => {
    const fits = platform === undefined || (allows(os, platform.os) && allows(cpu, platform.cpu) && allows(libc, 'glibc'));
    if (folder === '' || !fits) return [];
    if (!integrity.startsWith('sha512-')) throw new Error(`${file} has no SHA-512 for ${folder}`);
    const sha512 = Buffer.from(integrity.slice('sha512-'.length), 'base64').toString('hex');
    return [{ folder, name: name ?? folder.split('node_modules/').at(-1) ?? '', version, sha512, ...(optional && { optional }) }];
  });
}

export type EnginePackage = LockedPackage | PinnedArchive;

export function digestOf(one: EnginePackage): string {
  return 'url' in one ? one.sha256 : one.sha512;
}

/** The packages of Node and all engines that this installation pins, for all platforms, by their digests. */
export function enginePackages(): Map<string, EnginePackage> {
  const named = (name: string): string[] => globSync(`agent/engines/*/${name}`, { cwd: ROOT }).map((file) => path.join(ROOT, file));
  const packages = [...named('package-lock.json'), NODE_LOCKFILE].map((file) => lockedPackages(file));
  const builds = named('archives.json').flatMap(pinnedBuilds);
  return new Map([...packages.flat(), ...builds.flatMap(({ archives }) => archives)].map((one) => [digestOf(one), one]));
}
