import { existsSync } from 'node:fs';

import type { Bind } from '#agent/sandbox/process-tree.ts';
import { captureIn, hasRoot, localViewIn } from '#contract/environments/capture.ts';
import { findLocale, localeVariables } from '#runtime/os/locale-files.ts';

import type { Layer, PreparedProcess } from '../driver.ts';

/** Finds the settings of this machine that make a command act differently than on the user's, and replaces those that it can. */

/** A command that compares times waits this long for the machine's clock to pass those of its files. */
const MAX_CLOCK_WAIT_MS = 10_000;

type Variables = Readonly<Record<string, string>>;

const rootOf = ({ environment }: PreparedProcess): string => (environment?.layout === 'root' ? environment.folder : '/');

function hasLocale(command: PreparedProcess, locale: string): boolean {
  return process.platform === 'darwin' ? existsSync(`/usr/share/locale/${locale}`) : findLocale(locale, rootOf(command)) !== undefined;
}

function isSent({ settingFiles }: PreparedProcess, file: string): boolean {
  return settingFiles?.entries.some(({ path }) => path === file) === true;
}

/** Where a sandbox with mounts has the job's `settingFiles`. The C library of Alpine ignores TZDIR, but searches /share/zoneinfo. */
export function settingsBind(command: PreparedProcess): (Bind & { readonly layer: Layer }) | undefined {
  const { settingFiles: layer, environment, env } = command;
  if (layer === undefined) return undefined;
  // The job's variables have its user's folders and its outer inputs.
  const isNamed = (): boolean => hasRoot(localViewIn(env)) || Object.values(env).some((value) => /[".]\/share\b/.test(value));
  const isFree = environment?.layout === 'root' && !existsSync(`${environment.folder}/share`) && !isNamed();
  return { layer, source: layer.folder, target: isFree ? '/share' : '/corpgrid/settings' };
}

/**
 * What replaces some of a command's `variables` if this machine or the image lacks the time zone or a locale of its `user`. A locale that
 * the client could not send, as on macOS, becomes the sandbox's own, because programs would warn of it and lose UTF-8.
 */
export function zoneAndLocaleFor(command: PreparedProcess, variables: Variables, user: Variables, hasMounts: boolean): Variables {
  const folder = settingsBind(command)?.[hasMounts ? 'target' : 'source'];
  const zone = `zoneinfo/${variables['TZ']}`;
  const needsZone = isSent(command, zone) && !existsSync(`${rootOf(command)}/usr/share/${zone}`);
  const named = 'LOCPATH' in command.env ? [] : localeVariables(variables);
  const absent = [...new Set(named.map(([, locale]) => locale))].filter((locale) => 'LOCPATH' in user || !hasLocale(command, locale));
  const missing = named.filter(([, locale]) => absent.includes(locale));
  const locales =
    missing.length > 0 && named.every(([, locale]) => isSent(command, `locale/${locale}/LC_CTYPE`))
      ? { LOCPATH: `${folder}/locale` }
      : Object.fromEntries(missing.flatMap(([name, locale]) => (user[name] === locale ? [[name, 'C.UTF-8']] : [])));
  return { ...(needsZone && { TZDIR: `${folder}/zoneinfo` }), ...locales };
}

/** The first locale that the job's own `env` names, and that the shard lacks. A captured job has its own, as has a job with LOCPATH, and a client on Linux has sent those that it has. */
function missingLocale(command: PreparedProcess): string | undefined {
  const { env, environment } = command;
  if (environment?.layout === 'root' || captureIn(env) !== undefined || 'LOCPATH' in env || process.platform === 'win32') return undefined;
  if (localViewIn(env)?.platform === 'linux') return undefined;
  return localeVariables(env).find(([, locale]) => !isSent(command, `locale/${locale}/LC_CTYPE`) && !hasLocale(command, locale))?.[1];
}

const newest = new WeakMap<Layer['entries'], { readonly timeOf: Layer['timeOf']; readonly path: string; readonly ms: number }>();

/** The newest entry of a layer. The result is cached, because the shards of a job share their layers. */
function newestOf({ entries, timeOf }: Layer): { readonly path: string; readonly ms: number } {
  let found = newest.get(entries);
  if (found !== undefined && found.timeOf === timeOf) return found;
  found = { timeOf, path: '', ms: 0 };
  for (const { path } of entries) {
    const ms = (timeOf?.(path) ?? 0) / 1000;
    if (ms > found.ms) found = { timeOf, path, ms };
  }
  newest.set(entries, found);
  return found;
}

/** What keeps a command from starting at the wall time `now`: a problem, or else the milliseconds that it has to wait. */
export function machineDifference(command: PreparedProcess, now: number): string | number {
  const locale = missingLocale(command);
  if (locale !== undefined) return `its machine lacks the locale ${locale}: install it there, or name C.UTF-8`;
  if (localViewIn(command.env)?.needsClock !== true) return 0;
  const [future] = command.layers.map(newestOf).sort((a, b) => b.ms - a.ms);
  if (future === undefined || future.ms - now <= MAX_CLOCK_WAIT_MS) return Math.max(0, (future?.ms ?? 0) - now);
  return `${future.path} is ${Math.round((future.ms - now) / 1000)} s newer than the clock of its machine, so files that the command writes would look older: correct the clock of that machine, or your own`;
}
