/** Rules for paths that cross a process boundary. Such a path is relative, and `/` separates its parts on every system. Browser-safe. */

const MAX_PATH_BYTES = 2048;
const MAX_NAME_BYTES = 255;
const MAX_DEPTH = 64;

const encoder = new TextEncoder();

/** UTF-8 needs at most three bytes for each UTF-16 unit, so most texts need not be encoded. */
function exceeds(text: string, maxBytes: number): boolean {
  return text.length * 3 > maxBytes && encoder.encode(text).length > maxBytes;
}

/** Why the path cannot name a file below a folder, or null if it can. */
export function pathProblem(path: string): string | null {
  if (path === '') return 'the path is empty';
  if (exceeds(path, MAX_PATH_BYTES)) return `the path is longer than ${MAX_PATH_BYTES} bytes`;
  if (!path.isWellFormed() || path.includes('\0')) return 'the path is not valid text';
  if (path.startsWith('/')) return 'the path is absolute';
  const names = path.split('/');
  if (names.length > MAX_DEPTH) return `the path has more than ${MAX_DEPTH} levels`;
  if (names.includes('..')) return 'the path contains ".."';
  if (names.includes('.') || names.includes('')) return 'the path contains an empty or "." part';
  return names.some((name) => exceeds(name, MAX_NAME_BYTES)) ? `a name in the path is longer than ${MAX_NAME_BYTES} bytes` : null;
}

/** The stricter rule for output files, whose names an untrusted device chooses and a client writes to its own disk. */
export function outputPathProblem(path: string): string | null {
  if (/[\p{Cc}\u202a-\u202e\u2066-\u2069]/u.test(path)) return 'the path contains a control character';
  return path.includes('\\') ? 'the path contains a backslash' : pathProblem(path);
}

/**
 * Why a symbolic link at `path` might lead out of its tree, or null. `..` is allowed only at the start of the target: after a name it
 * could follow another link, and its destination would no longer be evident from the text.
 */
export function linkProblem(path: string, target: string): string | null {
  if (target === '' || !target.isWellFormed() || target.includes('\0') || exceeds(target, MAX_PATH_BYTES)) {
    return 'the link target is not a valid path';
  }
  if (target.startsWith('/')) return 'the link target is absolute';
  const names = target.split('/').filter((name) => name !== '' && name !== '.');
  const ups = names.lastIndexOf('..') + 1;
  if (names.slice(0, ups).some((name) => name !== '..')) return 'the link target has ".." after a name';
  return ups < path.split('/').length ? null : 'the link target is outside the folder';
}

/** The folders above a path, outermost first: `a/b/c` gives `a` and `a/b`. */
export function parentsOf(path: string): string[] {
  const parents: string[] = [];
  for (let at = path.indexOf('/'); at >= 0; at = path.indexOf('/', at + 1)) parents.push(path.slice(0, at));
  return parents;
}

/** The usual file systems of macOS and Windows ignore letter case, and those of macOS also the Unicode form. */
export function foldedName(name: string): string {
  return name.normalize('NFC').toLowerCase();
}

/** Orders paths by their UTF-8 bytes, which is the order of their code points. */
export function comparePaths(a: string, b: string): number {
  const shared = Math.min(a.length, b.length);
  for (let at = 0; at < shared; at++) {
    if (a.charCodeAt(at) !== b.charCodeAt(at)) return (a.codePointAt(at) ?? 0) - (b.codePointAt(at) ?? 0);
  }
  return a.length - b.length;
}

/** Why a path that a user gave cannot be a local one, or null. A scheme has two letters or more, unlike a drive of Windows. */
export function urlProblem(path: string): string | null {
  return /^\s*[a-z][a-z\d+.-]+:\/\//i.test(path) ? 'a URL is not a local path' : null;
}

export const URL_FIX = 'name a local path. Only --input, --each and --out of a job also take s3://BUCKET/KEY';

/** The names that some file system takes for `.git`. */
export const isGit = (name: string): boolean => /^(\.git[. ]*|git~\d+)(:.*)?$/i.test(name.replaceAll(/\p{Cf}/gu, ''));
