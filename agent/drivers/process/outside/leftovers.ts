import { lstatSync, readdirSync, type Stats } from 'node:fs';
import path from 'node:path';

import type { TreeFiles } from '#agent/sandbox/process-tree.ts';
import { isHomeCache } from '#contract/environments/machine-paths.ts';
import { ifPossible } from '#runtime/errors.ts';
import { shareEventLoop } from '#runtime/files/small-files.ts';

import type { LeftFile } from '../../driver.ts';
import { CACHE_TAGS } from '../working-directory.ts';
import { leadsToUser } from './outer-writes.ts';

/** Finds the files that a command has left in temporary and hidden folders, where results lie between the files of programs. */

/** What compilers, package managers and libraries write by themselves. It holds only compiled code, downloads, fonts and counters. */
export const WITHOUT_DATA = [
  /\/__pycache__\/[^/]+\.(pyc|nb[ci])$/,
  /\/(hsperfdata_[^/]+|node-compile-cache\/v[^/]+)\/[\da-f]+$/,
  /\/fontconfig\/(CACHEDIR\.TAG|[\da-f-]+-le64\.cache-\d+)$/,
  /\/matplotlib[^/]*\/fontlist-v[\d.]+\.json$/,
  /\/\.cache\/(go-build|ccache|pip|uv|node-gyp|mesa_shader_cache\w*)\//,
  /\/\.npm\/(_logs\/|_cacache\/|_update-notifier)|\/\.cargo\/(registry\/|\.global-cache$)/,
  /\/(go\/(telemetry|pkg\/mod)|\.nv\/ComputeCache)\/|\/\.wget-hsts$/,
];
const SOFTWARE_IN_HOME = /^(go|Library|\.local\/(bin|lib\w*))$/;
/** Hidden entries, locks and libraries. */
export const OF_PROGRAM = /^\.|\.(lock|lck|pid|tmp|so)$/;
const CACHE_FOLDER = /(^|[._-])caches?(-\d+)?$|^(torchinductor_|jest_|tsx-\d+$)/i;
/** The default names of `mktemp` and its relatives, which tell a user nothing. */
const TEMPORARY_NAME = /^(tmp\.[A-Za-z\d]{10}|tmp[a-z\d_]{8}(\.\w+)?|Rtmp\w{6}|pytest-of-.+|go-build\d+)$/;
const LOG = /(^|[._-])(logs?|(std)?err)$/i;

export interface Leftover extends LeftFile {
  /** The outermost of its folders that the command may have made, or else the file. */
  readonly top: string;
  /** The name of `top` is typical of the files that programs keep for themselves. */
  readonly isDoubtful: boolean;
  /** Only its owner may read it, or one of its folders. */
  readonly isPrivate: boolean;
  /** By its name, or that of a folder. */
  readonly isLog: boolean;
  /** False only if it is certain that nothing has read the file since its last change. */
  readonly isRead: boolean;
}

export interface LeftoverSearch extends Pick<TreeFiles, 'tmp' | 'outside' | 'readyMs'> {
  readonly home: string;
  /** The user's folders, which are neither hidden nor temporary. */
  readonly folders: readonly string[];
  readonly umask?: number | undefined;
  /** Whether the command, its output or its sources have this name. */
  readonly isWritten: (name: string) => Promise<boolean>;
  /** The files that a watched command last opened only for writing. */
  readonly unread: readonly string[];
  readonly isInput: (seenAs: string, stats: Stats) => boolean;
}

type Folder = Pick<Leftover, 'seenAs' | 'top' | 'isDoubtful' | 'isLog' | 'isPrivate'>;

/** Under a private umask, the mode says nothing. */
function isPrivate({ mode }: Stats, { umask = 0 }: LeftoverSearch): boolean {
  return (mode & 0o044) === 0 && (umask & 0o044) !== 0o044;
}

/** It follows no link, and leaves out empty files and caches. */
export async function findLeftovers(search: LeftoverSearch): Promise<Leftover[]> {
  const { tmp, outside, readyMs = 0, home, unread, isInput } = search;
  const ofTools = ['.config', '.local/share'].map((name) => `${home}/${name}`);
  const shared = [...search.folders, ...ofTools, '/tmp', '/var/tmp'];
  const onDisk = (seenAs: string): string => (outside === undefined ? path.join(tmp, seenAs.slice('/tmp'.length)) : outside + seenAs);
  function isRead(seenAs: string, { atimeMs, mtimeMs }: Stats): boolean {
    if (atimeMs > mtimeMs) return true;
    if (unread.includes(seenAs) || unread.includes(onDisk(seenAs))) return false;
    // The listing has just updated the folder's access time, unless the disk is mounted with `noatime`.
    const folder = lstatSync(path.dirname(onDisk(seenAs)));
    return atimeMs === mtimeMs || folder.atimeMs < folder.mtimeMs;
  }

  const found: Leftover[] = [];
  const folders: Folder[] = [{ seenAs: outside === undefined ? '/tmp' : '', top: '', isDoubtful: false, isLog: false, isPrivate: false }];
  for (const folder of folders) {
    const names = ifPossible(() => readdirSync(onDisk(folder.seenAs))) ?? [];
    if (folder.top !== '' && names.some((name) => CACHE_TAGS.has(name))) continue;
    for (const name of names) {
      await shareEventLoop();
      const seenAs = `${folder.seenAs}/${name}`;
      const stats = ifPossible(() => lstatSync(onDisk(seenAs)));
      if (stats?.isDirectory() && leadsToUser(shared, seenAs)) {
        folders.push({ ...folder, seenAs });
        continue;
      }
      const inHome = seenAs.startsWith(`${home}/`) ? seenAs.slice(home.length + 1) : '';
      if (stats === undefined || isHomeCache(inHome) || SOFTWARE_IN_HOME.test(inHome)) continue;
      if (TEMPORARY_NAME.test(name) && (stats.mode & 0o044) === 0 && !(await search.isWritten(name))) continue;
      if (WITHOUT_DATA.some((pattern) => pattern.test(stats.isDirectory() ? `${seenAs}/` : seenAs))) continue;
      const isOfProgram = OF_PROGRAM.test(name) || (stats.isDirectory() && CACHE_FOLDER.test(name)) || ofTools.includes(folder.seenAs);
      const isDoubtful = folder.top === '' ? isOfProgram : folder.isDoubtful;
      const entry = {
        seenAs,
        top: folder.top || seenAs,
        isDoubtful,
        isLog: folder.isLog || LOG.test(name),
        isPrivate: folder.isPrivate || isPrivate(stats, search),
      };
      if (stats.isDirectory()) folders.push(entry);
      if (!stats.isFile() || stats.size === 0 || (outside !== undefined && stats.ctimeMs < readyMs) || isInput(seenAs, stats)) continue;
      found.push({ ...entry, location: onDisk(seenAs), stats, isRead: isRead(seenAs, stats) });
    }
  }
  return found.sort((a, b) => (a.seenAs < b.seenAs ? -1 : 1));
}
