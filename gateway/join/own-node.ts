import path from 'node:path';

import { librariesOfNode } from '#runtime/os/node-libraries.ts';

export interface NodeProcess {
  readonly platform: NodeJS.Platform;
  readonly executable: string;
  readonly libraries: readonly string[];
}

/** Libraries that every Linux with glibc, and every macOS, has. */
const OF_THE_SYSTEM =
  /\/(?:ld-linux[^/]*|lib(?:c|m|dl|rt|pthread|atomic|resolv|nss_\w+|gcc_s|stdc\+\+))\.so[\d.]*$|^\/System\/|^\/usr\/lib\/.*\.dylib$/;

/**
 * The files of the coordinator's own Node, by their paths below its installation folder. That is one file for an official build, and a few
 * more for conda-forge's. Null if this Node would not run on another machine, as with a distribution's build and its shared libraries.
 */
export function ownNodeFiles(
  { platform, executable, libraries }: NodeProcess = {
    platform: process.platform,
    executable: process.execPath,
    libraries: librariesOfNode(),
  },
): Map<string, string> | null {
  if (platform === 'win32') return null;
  const prefix = path.dirname(path.dirname(executable));
  const isOwn = (file: string): boolean => prefix !== '/usr' && file.startsWith(`${prefix}/lib/`);
  const linked = libraries.filter((file) => file !== executable && !file.endsWith('.node'));
  if (!linked.every((file) => isOwn(file) || OF_THE_SYSTEM.test(file))) return null;
  const own = linked.filter(isOwn).sort();
  return new Map([['bin/node', executable], ...own.map((file) => [path.relative(prefix, file), file] as const)]);
}

/** A path that cannot exist on Linux. */
const NOWHERE = '/proc/0';

/**
 * conda writes the folder of its installation into OpenSSL, which reads its configuration from there. On another machine that path may be
 * unreadable, which keeps Node from starting, or another user may create it. This replaces it with one of the same length that cannot exist.
 */
export function withoutOpenSslFolder(library: Buffer): Buffer {
  const text = library.toString('latin1');
  const prefix = /OPENSSLDIR: "(\/[^"]{6,})\/ssl"/.exec(text)?.[1];
  return prefix === undefined ? library : Buffer.from(text.replaceAll(prefix, NOWHERE.padEnd(prefix.length, '/')), 'latin1');
}
