import { closeSync, fstatSync, mkdirSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';

import { GridError, ifPossible } from '#runtime/errors.ts';
import { shellWord } from '#runtime/os/shell-word.ts';
import { renameSync } from '#runtime/programs/rename-sync.js';

import { checkGridUrls, DEFAULT_URL } from './grid-client.ts';

/** The user's stored API keys, in a file of mode 0600. `corpgrid login` and `corpgrid up` write it; client commands and the SDK read it. */

/** The first entry of the file is the default grid. */
export interface StoredGrid {
  /** The origins of its coordinators. The key is sent to no other. */
  readonly urls: string[];
  readonly key: string;
  readonly pin?: string | undefined;
  readonly gridKey: string;
  /** The key is from `login --sso`, and `logout` revokes it. */
  readonly sso?: true;
  /** Set if `corpgrid up` stored the entry: that coordinator's data folder. */
  readonly dataFolder?: string | undefined;
}

/** Checked without zod, because every command reads the file and zod takes long to load. */
function isStoredGrid(value: unknown): value is StoredGrid {
  const { urls, key, gridKey, pin = '', dataFolder = '' } = (value ?? {}) as Record<string, unknown>;
  return (
    Array.isArray(urls) &&
    urls.length > 0 &&
    [...(urls as unknown[]), key, gridKey, pin, dataFolder].every((text) => typeof text === 'string')
  );
}

type Environment = Readonly<Record<string, string | undefined>>;

/** Undefined: the user has turned stored credentials off, or has no home directory. */
export function credentialsFile(env: Environment = process.env, platform: string = process.platform): string | undefined {
  const given = env['CORPGRID_CREDENTIALS'];
  if (given) return given === 'none' ? undefined : path.resolve(given);
  const base = platform === 'win32' ? env['APPDATA'] : env['XDG_CONFIG_HOME'];
  return ifPossible(() =>
    path.join(base && path.isAbsolute(base) ? base : path.join(homedir(), '.config'), 'corpgrid', 'credentials.json'),
  );
}

/** @throws GridError INSECURE_KEY if other users can access the file; BAD_CONFIGURATION if it is damaged */
export function readCredentials(file: string | undefined): StoredGrid[] {
  const text = file === undefined ? undefined : readPrivate(file);
  if (text === undefined) return [];
  try {
    const { grids } = JSON.parse(text) as { readonly grids?: unknown };
    if (Array.isArray(grids) && grids.every(isStoredGrid)) return grids;
  } catch {
    // The parser's message is dropped, because it quotes the file.
  }
  throw new GridError('BAD_CONFIGURATION', `${file} is not a valid credentials file`, { fix: 'delete it and run `corpgrid login` again' });
}

function readPrivate(file: string): string | undefined {
  let descriptor: number;
  try {
    descriptor = openSync(file, 'r');
  } catch (error) {
    // A process that was started with another user's HOME has no credentials.
    if (['ENOENT', 'ENOTDIR', 'EACCES'].includes((error as NodeJS.ErrnoException).code ?? '')) return undefined;
    throw error;
  }
  try {
    const { mode, uid } = fstatSync(descriptor);
    // Windows has no such modes; there the profile's access control list protects the file.
    if (process.getuid !== undefined && (uid !== process.getuid() || (mode & 0o077) !== 0))
      throw new GridError('INSECURE_KEY', `other users can access ${file}`, {
        fix: `run chown ${process.getuid()} ${shellWord(file)} && chmod 600 ${shellWord(file)}, and revoke its keys if they may have been read`,
      });
    return readFileSync(descriptor, 'utf8');
  } finally {
    closeSync(descriptor);
  }
}

/** Replaces the file atomically. */
export function writeCredentials(file: string, grids: readonly StoredGrid[]): void {
  mkdirSync(path.dirname(file), { recursive: true, mode: 0o700 });
  const temporary = `${file}.${crypto.randomUUID()}`;
  try {
    writeFileSync(temporary, Buffer.from(`${JSON.stringify({ grids }, null, 2)}\n`), { mode: 0o600, flag: 'wx', flush: true });
    renameSync(temporary, file);
  } finally {
    rmSync(temporary, { force: true });
  }
}

export interface Connection {
  /** Undefined: the default URL. */
  readonly url: string | undefined;
  readonly key: string | undefined;
  readonly pin: string | undefined;
}

/**
 * Completes what flags and variables give from the stored credentials.
 *
 * @param urls the given origins; undefined if no URL was given
 */
export function completeConnection(
  given: Omit<Connection, 'url'> & { readonly urls: readonly string[] | undefined },
  grids: readonly StoredGrid[],
): Connection {
  const { urls, key, pin } = given;
  // A script that gives only a key means the default URL, with or without TLS, even after its user has started a grid elsewhere.
  const isMeant = (grid: StoredGrid): boolean => grid.dataFolder === undefined || grid.urls[0] === DEFAULT_URL.replace('http:', 'https:');
  const candidates = urls === undefined && key !== undefined ? grids.filter(isMeant) : grids;
  const stored = candidates.find((grid) => urls?.every((url) => grid.urls.includes(url)) ?? true);
  return { url: (urls ?? stored?.urls)?.join(), key: key ?? stored?.key, pin: pin ?? stored?.pin };
}

/**
 * An option overrides its variable, and both override the stored credentials. The file is read only if something is missing.
 *
 * @throws GridError BAD_URL, and those of `readCredentials`
 */
export function connectionOf(options: Partial<Connection>): Connection & { readonly url: string } {
  const url = options.url ?? process.env['CORPGRID_URL'];
  const key = options.key ?? process.env['CORPGRID_KEY'];
  const given = {
    urls: url === undefined ? undefined : checkGridUrls(url),
    key,
    pin: options.pin ?? (process.env['CORPGRID_PIN'] || undefined),
  };
  const isComplete = key !== undefined && url !== undefined && (given.pin !== undefined || !url.includes('https:'));
  const found = completeConnection(given, isComplete ? [] : readCredentials(credentialsFile()));
  return { url: found.url ?? DEFAULT_URL, key: found.key, pin: found.pin === 'none' || found.pin === '' ? undefined : found.pin };
}
