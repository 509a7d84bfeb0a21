import { existsSync, readFileSync, readlinkSync } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';
import { findLocale, LOCALES, localeVariables } from '#runtime/os/locale-files.ts';

import type { Variables } from '../installed/locate-program.ts';
import { fileSetObject, type PackedObject } from '../pack/packed-object.ts';

/** A plain job takes the files of its user's time zone and locales along, for the machines and images that lack them. */

/** The name of the user's zone, and its file. A TZ such as `EST5` has no file. */
function zoneOf({ TZ, TZDIR = '/usr/share/zoneinfo' }: Variables): { name: string; file: string } {
  const file = path.resolve(TZDIR, TZ?.replace(/^:/, '') ?? '/etc/localtime');
  if (TZ !== undefined && !/^:?\//.test(TZ)) return { name: TZ.replace(/^:/, ''), file };
  const linked = /\/zoneinfo[^/]*\/(?:posix\/)?(.+)/.exec(ifPossible(() => readlinkSync(file)) ?? file)?.[1];
  // Intl compares a copied /etc/localtime with the zone files, and asks Windows.
  return { name: linked ?? (TZ === undefined ? new Intl.DateTimeFormat().resolvedOptions().timeZone : 'Local'), file };
}

/** `variables` replace the user's. `files` is the file set for `Capture.settingFiles`. */
export function zoneAndLocale(given: Variables): { variables: Variables; files: PackedObject | undefined } {
  const zone = zoneOf(given);
  const isUtc = /^(Etc\/)?UTC$/.test(zone.name);
  const variables: Record<string, string | undefined> = { TZ: isUtc ? given['TZ'] && 'UTC' : zone.name, TZDIR: undefined };
  const contents = new Map<string, Buffer>();
  const rules = isUtc || !/^[\w+-]+(\/[\w+-]+)*$/.test(zone.name) ? undefined : ifPossible(() => readFileSync(zone.file));
  if (rules?.toString('latin1', 0, 4) === 'TZif') contents.set(`zoneinfo/${zone.name}`, rules);
  for (const [variable, locale] of localeVariables(given)) {
    if (contents.has(`locale/${locale}/LC_CTYPE`)) continue;
    const read = findLocale(locale, '/', given['LOCPATH']);
    // The user's own programs then use the locale C, even if a shard's machine has the named one.
    if (read === undefined && existsSync(LOCALES)) variables[variable] = 'C';
    for (const [name, bytes] of ifPossible(() => read?.()) ?? []) contents.set(`locale/${locale}/${name}`, bytes);
  }
  return { variables, files: contents.size === 0 ? undefined : fileSetObject(contents) };
}
