import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { ifPossible } from '#runtime/errors.ts';
import { listeningSockets } from '#runtime/os/listening-sockets.ts';

import { searchedFolders } from '../installed/locate-program.ts';
import type { LocalDisk } from './local-disk.ts';

/** Finds on this machine the software and the servers that a shard has lacked. It starts nothing and connects to nothing. */

const LIBRARY_FOLDERS = ['/usr/lib', '/usr/lib64', '/usr/local/lib', '/usr/local/lib64'];
const LOOPBACK = /^(127\.[\d.]+|0\.0\.0\.0|\[?::1?\]?|\[?::ffff:127\.[\d.]+\]?):(\d+)$/;

export const isProgramPath = (location: string): boolean => /^\/(.+\/)?s?bin\/[^/]+$/.test(location);

export const isLoopback = (address: string): boolean => LOOPBACK.test(address);

let loaderFolders: ReadonlySet<string> | undefined;

/** Whether this is a library in a folder that the loader searches for every program, such as /opt/gcc/lib. */
export function isSystemLibrary(location: string): boolean {
  if (!/\.so(\.\d+)*$/.test(location)) return false;
  const linesOf = (file: string): string[] => ifPossible(() => readFileSync(file, 'utf8').match(/^\/\S+/gm)) ?? [];
  loaderFolders ??= new Set(
    ['/etc/ld.so.conf', ...globSync('/etc/ld.so.conf.d/*.conf')].flatMap(linesOf).map((line) => path.resolve(line)),
  );
  return loaderFolders.has(path.dirname(location));
}

/** The file that the user's shell would start for the last name of this path. */
export function programOnPath(location: string, disk: LocalDisk): string | undefined {
  const folders = searchedFolders(process.env).filter((folder) => path.isAbsolute(folder));
  const candidates = folders.map((folder) => path.join(folder, path.posix.basename(location)));
  return candidates.find((each) => ((disk.find(each)?.stats.mode ?? 0) & 0o111) !== 0 && disk.find(each)?.stats.isFile());
}

/** The files and folders of the modules in the system's folders of Python packages, by the modules' names. */
export function systemModules(disk: LocalDisk): Map<string, string> {
  const modules = new Map<string, string>();
  const pythons = LIBRARY_FOLDERS.flatMap((lib) =>
    disk.namesIn(lib).flatMap((name) => (name.startsWith('python3') ? `${lib}/${name}` : [])),
  );
  for (const folder of pythons.flatMap((python) => [`${python}/site-packages`, `${python}/dist-packages`]))
    for (const entry of disk.namesIn(folder)) {
      const [, name] = /^(\w+)(\.py|(\.[\w-]+)?\.so)?$/.exec(entry) ?? [];
      if (name !== undefined) modules.set(name, `${folder}/${entry}`);
    }
  return modules;
}

/** False if a connection to this address or socket would have failed here too. */
export function mayAnswer(address: string, disk: LocalDisk): boolean {
  if (address.startsWith('/')) {
    const entry = disk.entryAt(path.resolve(address));
    return typeof entry === 'object' && entry.stats.isSocket();
  }
  const port = LOOPBACK.exec(address)?.[2];
  return port === undefined || process.platform !== 'linux' || listeningSockets(Number(port)).length > 0;
}
