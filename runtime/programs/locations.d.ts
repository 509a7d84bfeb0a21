/** Where CorpGrid's code is, and where it writes: the types of `locations.js`. */

/**
 * The folder with `package.json`, `bin/`, `agent/` and the other modules: a clone, or `dist/` of the installed package. Both have the same
 * tree, with `.js` for `.ts` in the package. The package may be read-only, and its dependencies are wherever Node resolves them from here.
 */
export const ROOT: string;
/** False in the installed package, which has no sources, no lockfile and no development dependencies. */
export const IS_CLONE: boolean;
/** The folder that a grid's one-line installer (join or login line) created, if this code runs from there. It then holds the cache. */
export const INSTALL_FOLDER: string | null;
/** Whether this code is the agent of a system package: the Debian package or the MSI. */
export const IS_SYSTEM_PACKAGE: boolean;
/** Where the agent of a system package writes. It belongs to that agent's user. */
export const SYSTEM_FOLDER: string;
/** The folder with the state folder and the cache, if this code is the agent of a join line or of a system package. */
export const MACHINE_FOLDER: string | null;
/** The coordinator's default data folder. */
export const DATA_FOLDER: string;
/** The agent's default state folder. */
export const STATE_FOLDER: string;
/** For downloads that can be repeated: `.programs` in a clone; otherwise `CORPGRID_CACHE_DIR` or the user's cache. It may not exist yet. */
export const CACHE_FOLDER: string;

/** A folder for what a client caches: in `CACHE_FOLDER`, or in the user's cache if that is read-only or belongs to another user. */
export function clientCache(name: string): string;

/** Whether this process has the user of a system package's service. */
export function ownsSystemFolder(): boolean;

export function version(): string;

/** The standard folders of a user on an operating system. */
export function userFolders(
  platform: NodeJS.Platform,
  env: Readonly<Record<string, string | undefined>>,
  home: string,
): { readonly data: string; readonly state: string; readonly cache: string };
/** The major version of Node that CorpGrid needs. */
export const NODE_MAJOR: number;
/** Whether this process runs under a Node before `NODE_MAJOR`. */
export const IS_OLD_NODE: boolean;
