import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';

/**
 * Starts the machine's Perl inside an image, which may have no Perl and another C library. The machine's loader and libraries are mounted
 * beside it, and nothing of the image is loaded: the supervisor may start as root.
 */

const FOLDER = '/corpgrid/host';

export interface HostPerl {
  /** Arguments for bubblewrap. */
  readonly options: readonly string[];
  /** The program and its first arguments. */
  readonly argv: readonly string[];
}

/** @param listing the output of `ldd PERL`, of glibc or of musl */
export function hostPerlOf(perl: string, listing: string): HostPerl {
  const files = Array.from(listing.matchAll(/(\/\S+) \(0x[0-9a-f]+\)$/gm), ([, file = '']) => file);
  const inside = (file: string): string => `${FOLDER}/${path.basename(file)}`;
  const loader = files.find((file) => path.basename(file).startsWith('ld-'));
  if (loader === undefined) throw new Error(`ldd names no loader for ${perl}`);
  const libraries = files.filter((file) => file !== loader);
  return {
    options: [
      ['--dir', '/corpgrid', '--dir', FOLDER],
      ...[perl, loader, ...libraries].map((file) => ['--ro-bind', file, inside(file)]),
      // With all of them preloaded the loader searches nowhere, not even in a run path that Perl was linked with.
      ['--setenv', 'LD_PRELOAD', libraries.map(inside).join(':')],
    ].flat(),
    // `-f` skips sitecustomize.pl.
    argv: [inside(loader), ...(loader.includes('ld-musl') ? [] : ['--inhibit-cache']), inside(perl), '-f'],
  };
}

export async function findHostPerl(perl: string): Promise<HostPerl> {
  const { stdout } = await promisify(execFile)('ldd', [perl], { env: { PATH: '/usr/bin:/bin' }, timeout: 30_000 });
  return hostPerlOf(perl, stdout);
}
