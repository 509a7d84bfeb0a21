// Where CorpGrid's code is, and where it writes. Plain JavaScript for Node 20: the launcher needs it before anything is installed.
// locations.d.ts documents the exports.
import { accessSync, constants, existsSync, readFileSync, statSync } from 'node:fs';
import { homedir } from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';

export const ROOT = path.resolve(path.dirname(fileURLToPath(import.meta.url)), '../..');

export const NODE_MAJOR = 26;
export const IS_OLD_NODE = Number.parseInt(process.versions.node, 10) < NODE_MAJOR;

// npm never packs the lockfile.
export const IS_CLONE = existsSync(path.join(ROOT, 'package-lock.json'));

// An agent package is unpacked in releases/ID of a machine's folder (agent/machine/machine-file.ts), or of the login line's folder.
const isRelease = path.basename(path.dirname(ROOT)) === 'releases' && existsSync(path.join(ROOT, '../../start.mjs'));
export const INSTALL_FOLDER = isRelease ? path.resolve(ROOT, '../..') : null;
const isOnMachine = isRelease && path.basename(INSTALL_FOLDER) !== 'cli';
const isWindows = process.platform === 'win32';
// A process in a sandbox may have no ProgramFiles, so the MSI's code knows itself by a file.
const isMsi = isWindows && existsSync(path.join(ROOT, 'session-task.xml'));
const msiFolder = isMsi ? path.dirname(ROOT) : path.join(process.env.ProgramFiles ?? 'C:\\Program Files', 'CorpGrid');
export const IS_SYSTEM_PACKAGE = isMsi || ROOT === '/usr/lib/corpgrid-agent';
export const SYSTEM_FOLDER = isWindows ? path.join(msiFolder, 'data') : '/var/lib/corpgrid-agent';
export const MACHINE_FOLDER = IS_SYSTEM_PACKAGE ? SYSTEM_FOLDER : isOnMachine ? INSTALL_FOLDER : null;

export function ownsSystemFolder() {
  // Windows has no user ids. The service sets this variable for its processes; the folder's access list keeps all others out.
  if (isWindows) return process.env.CORPGRID_CACHE_DIR === path.join(SYSTEM_FOLDER, 'cache');
  const folder = statSync(SYSTEM_FOLDER, { throwIfNoEntry: false });
  return folder !== undefined && folder.uid === process.getuid?.();
}

export function version() {
  return JSON.parse(readFileSync(path.join(ROOT, 'package.json'), 'utf8')).version;
}

export function userFolders(platform, env, home) {
  const { join, isAbsolute } = platform === 'win32' ? path.win32 : path.posix;
  // The XDG specification says to ignore relative paths.
  const base = (given, ...fallback) => join(given && isAbsolute(given) ? given : join(home, ...fallback), 'corpgrid');
  const below = (folder, cache) => ({ data: join(folder, 'data'), state: join(folder, 'agent-state'), cache });
  if (platform === 'win32') {
    const local = base(env.LOCALAPPDATA, 'AppData', 'Local');
    return below(local, join(local, 'cache'));
  }
  if (platform === 'darwin') return below(base(undefined, 'Library', 'Application Support'), base(undefined, 'Library', 'Caches'));
  return {
    data: join(base(env.XDG_DATA_HOME, '.local', 'share'), 'data'),
    state: join(base(env.XDG_STATE_HOME, '.local', 'state'), 'agent-state'),
    cache: base(env.XDG_CACHE_HOME, '.cache'),
  };
}

/** A container may run under a user id that has no home directory. */
function homeFolder() {
  try {
    return homedir();
  } catch {
    return path.sep;
  }
}

function defaultFolders() {
  if (IS_CLONE) return { data: path.join(ROOT, 'data'), state: path.join(ROOT, 'agent-state'), cache: path.join(ROOT, '.programs') };
  const folders = userFolders(process.platform, process.env, homeFolder());
  // Other users keep their own cache. Above all, root must not load code from that of the service's user.
  if (IS_SYSTEM_PACKAGE && !ownsSystemFolder()) return { ...folders, state: path.join(SYSTEM_FOLDER, 'state') };
  if (MACHINE_FOLDER !== null) return { ...folders, state: path.join(MACHINE_FOLDER, 'state'), cache: path.join(MACHINE_FOLDER, 'cache') };
  if (isRelease) return { ...folders, cache: path.join(INSTALL_FOLDER, 'cache') };
  return process.env.CORPGRID_CACHE_DIR ? { ...folders, cache: path.resolve(process.env.CORPGRID_CACHE_DIR) } : folders;
}

export const { data: DATA_FOLDER, state: STATE_FOLDER, cache: CACHE_FOLDER } = defaultFolders();

/** Whether this user owns the folder and can write to it, or else to the nearest one above it that exists. */
function isOwnFolder(folder, isAbove = false) {
  try {
    accessSync(folder, constants.W_OK);
    const { uid } = statSync(folder);
    // Anyone may create a folder in root's /tmp.
    return isWindows || uid === process.getuid() || (isAbove && uid === 0);
  } catch (error) {
    return error.code === 'ENOENT' && folder !== path.dirname(folder) && isOwnFolder(path.dirname(folder), true);
  }
}

export function clientCache(name) {
  const installed = path.join(CACHE_FOLDER, name);
  if (isOwnFolder(installed)) return installed;
  const own = path.resolve(process.env.CORPGRID_CACHE_DIR || userFolders(process.platform, process.env, homeFolder()).cache, name);
  // Under `sudo -E` the variables name another user's cache, from which root must not load code.
  return isOwnFolder(own) ? own : installed;
}
