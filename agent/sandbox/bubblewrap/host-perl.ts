import { execFile } from 'node:child_process';
import { realpath } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

/**
 * Starts the machine's Perl inside an image, which may have no Perl and another C library. The machine's loader and libraries are mounted
 * beside it, and nothing of the image is loaded: the supervisor may start as root. The Perl in CorpGrid's cache starts in this way in every sandbox.
 */

const FOLDER = '/corpgrid/host';

export interface HostPerl {
  /** Arguments for bubblewrap. */
  readonly options: readonly string[];
  /** The program and its first arguments. */
  readonly argv: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  /** The command that starts this Perl outside a sandbox. */
  readonly outside: readonly string[];
}

/** The executable of the system's Perl, which every sandbox but that of an image sees; or the Perl in CorpGrid's cache. */
export type Perl = string | HostPerl;

/** The command that starts it outside a sandbox. */
export function perlCommand(perl: Perl): readonly string[] {
  return typeof perl === 'string' ? [perl] : perl.outside;
}

/** @param listing the output of `ldd PERL`, of glibc or of musl */
export function hostPerlOf(perl: string, listing: string): HostPerl {
  const files = Array.from(listing.matchAll(/(?:^\s*|=> )(\/.+) \(0x[0-9a-f]+\)$/gm), ([, file = '']) => file);
  const inside = (file: string): string => `${FOLDER}/${path.basename(file)}`;
  const loader = files.find((file) => path.basename(file).startsWith('ld-'));
  if (loader === undefined) throw new Error(`ldd names no loader for ${perl}`);
  const libraries = files.filter((file) => file !== loader);
  // With all of them preloaded the loader searches nowhere, not even in a run path that Perl was linked with.
  const env = { LD_PRELOAD: libraries.map(inside).join(':') };
  return {
    env,
    outside: [loader, '--library-path', libraries.map((file) => path.dirname(file)).join(':'), perl, '-f'],
    options: [
      ['--dir', '/corpgrid', '--dir', FOLDER],
      ...[perl, loader, ...libraries].map((file) => ['--ro-bind', file, inside(file)]),
      ['--setenv', 'LD_PRELOAD', env.LD_PRELOAD],
    ].flat(),
    // `-f` skips sitecustomize.pl.
    argv: [inside(loader), ...(loader.includes('ld-musl') ? [] : ['--inhibit-cache']), inside(perl), '-f'],
  };
}

export async function findHostPerl(perl: string): Promise<HostPerl> {
  // Fedora's packages, unpacked in the cache, have libperl there.
  const env = { PATH: '/usr/bin:/bin', LD_LIBRARY_PATH: path.join(await realpath(perl), '../../lib64') };
  const { stdout } = await promisify(execFile)('ldd', [perl], { env, timeout: 30_000 });
  return hostPerlOf(perl, stdout);
}
