import { hash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import path from 'node:path';

import { readIfPresent } from './missing-file.ts';
import type { PackagedSetting } from './packaged-settings.ts';

/** Reads dpkg's database. `root` is the folder that holds the system; the returned paths are as that system sees them. */

export const DPKG_STATUS = '/var/lib/dpkg/status';

export interface DebianPackage {
  readonly name: string;
  readonly architecture: string;
  readonly version: string;
  readonly isEssential: boolean;
  /** `Pre-Depends` and `Depends`. Each item lists the names of its alternatives, without versions. */
  readonly depends: readonly (readonly string[])[];
  readonly recommends: readonly string[];
  readonly provides: readonly string[];
  readonly configurationFiles: readonly PackagedSetting[];
}

function parseRelations(text: string): string[][] {
  const relations = text.split(',').filter((relation) => relation.trim() !== '');
  return relations.map((relation) => relation.split('|').map((choice) => choice.trim().replace(/[\s(:].*/s, '')));
}

function parsePackage(paragraph: string): DebianPackage[] {
  const field = (name: string): string => new RegExp(`^${name}:(.*(?:\\n .*)*)`, 'm').exec(paragraph)?.[1]?.trim() ?? '';
  if (!/ (installed|triggers-\w+)$/.test(field('Status'))) return [];
  const files = [...field('Conffiles').matchAll(/^ ?(\/.*) ([0-9a-f]{32})(?: obsolete)?$/gm)];
  return [
    {
      name: field('Package'),
      architecture: field('Architecture'),
      version: field('Version'),
      isEssential: field('Essential') === 'yes',
      depends: [...parseRelations(field('Pre-Depends')), ...parseRelations(field('Depends'))],
      recommends: parseRelations(field('Recommends')).flat(),
      provides: parseRelations(field('Provides')).flat(),
      configurationFiles: files.map(([, file = '', digest = '']) => ({ path: file, digest })),
    },
  ];
}

/** Empty on a system without dpkg. */
export async function installedPackages(root = '/'): Promise<DebianPackage[]> {
  const status = (await readIfPresent(path.join(root, DPKG_STATUS))) ?? '';
  return status.split('\n\n').flatMap(parsePackage);
}

/** Whether a configuration file is as its package has shipped it. @throws if it or dpkg's database cannot be read */
export function isShipped(file: string): boolean {
  return readFileSync(DPKG_STATUS, 'utf8').includes(`\n ${file} ${hash('md5', readFileSync(file))}\n`);
}

/** Thousands of these small files are read several times faster without the thread pool. */
function readInfo({ name, architecture }: DebianPackage, kind: 'list' | 'md5sums', root: string): Buffer {
  const file = [`${name}:${architecture}`, name].map((stem) => path.join(root, `var/lib/dpkg/info/${stem}.${kind}`)).find(existsSync);
  return file === undefined ? Buffer.alloc(0) : readFileSync(file);
}

/** The files, links and folders that a package has installed. */
export function pathsOf(owner: DebianPackage, root = '/'): string[] {
  const lines = String(readInfo(owner, 'list', root)).split('\n');
  return lines.filter((line) => line !== '' && line !== '/.');
}

/** Reads a table of ucf, Debian's tool for updating configuration files. Each line has a value and a path; the path is the key. */
async function readUcfTable(name: string, root: string): Promise<Map<string, string>> {
  const text = await readFile(path.join(root, 'var/lib/ucf', name), 'utf8').catch(() => '');
  return new Map([...text.matchAll(/^(\S+)\s+(\/.*)$/gm)].map(([, value = '', file = '']) => [file, value]));
}

/**
 * The configuration files of these packages in /etc; `readUnchanged` tells which are still as shipped. A file that ucf has installed counts only
 * if it is a copy of a file of its package, because a generated one can hold the machine's names and passwords.
 */
export async function settingsOf(packages: readonly DebianPackage[], root = '/'): Promise<PackagedSetting[]> {
  const settings = packages.flatMap(({ configurationFiles }) => configurationFiles);
  const digests = await readUcfTable('hashfile', root);
  for (const [file, name] of await readUcfTable('registry', root)) {
    const owner = packages.find((each) => each.name === name);
    const digest = digests.get(file);
    if (owner === undefined || digest === undefined) continue;
    if (readInfo(owner, 'md5sums', root).includes(`${digest}  `)) settings.push({ path: file, digest });
  }
  return settings.filter((setting) => setting.path.startsWith('/etc/'));
}
