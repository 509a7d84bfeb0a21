import { execFile } from 'node:child_process';
import { statSync } from 'node:fs';
import path from 'node:path';

import { GridError, ifPossible } from '#runtime/errors.ts';
import { isSecretFile, startOf } from '#runtime/secrets/looks-secret.ts';

import type { Packing } from '../pack/packing.ts';
import { Scan } from '../pack/scan/scan.ts';
import type { FoundFile } from '../pack/walk-files.ts';
import type { Variables } from './locate-program.ts';

/** Reads installed files that belong to no Debian package, to find their libraries and interpreters, and those that look secret. */

export interface Findings {
  readonly secrets: string[];
  /** The libraries, as the dynamic loader finds them. */
  readonly libraries: string[];
  /** The interpreter of each executable script, as a name or a path. */
  readonly interpreters: Record<string, string>;
}

const FILES_PER_CALL = 100;

/** ldd exits with 1 if one of the files is linked statically. */
function librariesOf(files: readonly string[], { LD_LIBRARY_PATH }: Variables): Promise<string[]> {
  return new Promise((resolve, reject) => {
    execFile('ldd', files, { env: { PATH: '/usr/bin:/bin', LD_LIBRARY_PATH }, maxBuffer: Infinity }, (cause, listing) => {
      if (cause !== null && typeof cause.code !== 'number') {
        return reject(new GridError('BAD_CONFIGURATION', `ldd cannot list the libraries: ${cause.message}`, { fix: 'install ldd', cause }));
      }
      const found = Array.from(listing.matchAll(/^\s+(?:(\S+) => )?(.+) \(0x[0-9a-f]+\)$/gm), ([, name = '', file = '']) => [name, file]);
      resolve(found.flat().filter((file) => path.isAbsolute(file)));
    });
  });
}

export async function inspectFiles(packing: Packing, files: readonly FoundFile[], variables: Variables): Promise<Findings> {
  const loaderSettings = [variables['LD_LIBRARY_PATH'], ifPossible(() => statSync('/etc/ld.so.cache').mtimeMs)];
  const scan = new Scan(packing, files, ['installed files', 2, loaderSettings]);
  if (scan.known !== null) return JSON.parse(scan.known.join('')) as Findings;
  const secrets: string[] = [];
  const binaries: string[] = [];
  const interpreters: Record<string, string> = {};
  for (const file of files) {
    const start = startOf(file.location);
    const interpreter = /^#!\s*(?:\S*\/env\s+(?:-\S+\s+)*)?(\S+)/.exec(start)?.[1];
    if (start.startsWith('\x7fELF')) {
      if (file.executable || /\.(so|node)\b/.test(file.location)) binaries.push(file.location);
    } else if (isSecretFile(file.location, start, file.executable)) secrets.push(file.location);
    else if (file.executable && interpreter !== undefined) interpreters[file.location] = interpreter;
    await packing.pause();
  }
  const libraries = new Set<string>();
  for (let at = 0; at < binaries.length; at += FILES_PER_CALL) {
    for (const library of await librariesOf(binaries.slice(at, at + FILES_PER_CALL), variables)) libraries.add(library);
  }
  const findings = { secrets, libraries: [...libraries], interpreters };
  scan.save([JSON.stringify(findings)]);
  return findings;
}
