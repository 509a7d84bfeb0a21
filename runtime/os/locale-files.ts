import { closeSync, existsSync, openSync, readFileSync, readSync } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '../errors.ts';

/** Finds the compiled locales of glibc, which are folders or entries of an archive. */

export const LOCALES = '/usr/lib/locale';

/** In the order of the archive's records. The seventh is unused. */
const CATEGORIES = 'CTYPE NUMERIC TIME COLLATE MONETARY MESSAGES/SYS_LC_MESSAGES - PAPER NAME ADDRESS TELEPHONE MEASUREMENT IDENTIFICATION';
const FILES = CATEGORIES.split(' ').flatMap((category, index) => (category === '-' ? [] : { name: `LC_${category}`, index }));

/** Reads the files of a locale, by their paths in its folder. */
type Reader = () => (readonly [string, Buffer])[];

/** The variables that choose a locale which the C library has to load. */
export function localeVariables(variables: Readonly<Record<string, string | undefined>>): [name: string, locale: string][] {
  const isUsed = (name: string): boolean => (variables['LC_ALL'] ? name === 'LC_ALL' : /^(LANG$|LC_(?!TERMINAL))/.test(name));
  return Object.entries(variables).flatMap(([name, value = '']) =>
    isUsed(name) && /^(?!(C|POSIX)\b)\w[\w.@-]*$/.test(value) ? [[name, value]] : [],
  );
}

function bytesAt(file: string, position: number, length: number): Buffer {
  const bytes = Buffer.alloc(length);
  const descriptor = openSync(file, 'r');
  try {
    return bytes.subarray(0, readSync(descriptor, bytes, 0, length, position));
  } finally {
    closeSync(descriptor);
  }
}

/** The format is that of glibc's locarchive.h. The tables of names and records are at the start, and have less than 100 KB. */
function findInArchive(archive: string, names: readonly string[]): Reader | undefined {
  const tables = bytesAt(archive, 0, 256 * 1024);
  const at = (offset: number): number => tables.readUInt32LE(offset);
  const entries = Array.from({ length: Math.min(at(16), tables.length) }, (_, n) => at(8) + 12 * n);
  const entry = entries.find(
    (each) => at(each + 8) > 0 && names.includes(tables.toString('latin1', at(each + 4), tables.indexOf(0, at(each + 4)))),
  );
  if (entry === undefined) return undefined;
  const record = at(entry + 8);
  return () => FILES.map(({ name, index }) => [name, bytesAt(archive, at(record + 4 + 8 * index), at(record + 8 + 8 * index))]);
}

/** Looks where glibc would, in the file system below `root`. `searchPath` is a LOCPATH. */
export function findLocale(locale: string, root = '/', searchPath = ''): Reader | undefined {
  // `de_DE.UTF-8` is stored as `de_DE.utf8`.
  const names = [locale, locale.replace(/\.[^@]*/, (codeset) => codeset.toLowerCase().replaceAll('-', ''))];
  const archived = searchPath === '' ? ifPossible(() => findInArchive(path.join(root, LOCALES, 'locale-archive'), names)) : undefined;
  const folders = [...searchPath.split(':').filter(Boolean), path.join(root, LOCALES)].flatMap((each) =>
    names.map((name) => `${each}/${name}`),
  );
  const folder = archived ?? folders.find((each) => existsSync(`${each}/LC_CTYPE`));
  return typeof folder === 'string' ? () => FILES.map(({ name }) => [name, readFileSync(`${folder}/${name}`)]) : folder;
}
