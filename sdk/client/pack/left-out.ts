import { comparePaths } from '#runtime/files/relative-path.ts';

import { listed } from './amounts.ts';

/** A file or folder that is not part of the job. `reason` continues a sentence that starts with the path. */
export interface LeftOut {
  readonly path: string;
  readonly reason: string;
}

/** Why the packer leaves a path out. Each continues a sentence that starts with the path. */
export const REASONS = {
  hidden: 'is hidden',
  ignored: 'is ignored by git',
  secret: 'looks secret',
  webhook: 'has the URL of a webhook',
  personal: 'is a personal folder, of which only the files that the command names are sent',
  large: 'is above the size limit, so only the files that the command names are sent; --workdir . sends all',
  outerLink: 'is a symbolic link that leads out of the folder',
  letterCase: 'matches the pattern only in another letter case',
  folder: 'is a folder',
  link: 'is a symbolic link',
  forbidden: 'may not be read',
  absent: 'does not exist',
  special: 'is not a regular file',
  results: 'was written by a download',
  written: 'is written by this command',
} as const;

const CHECKED_REASONS: ReadonlySet<string> = new Set([
  REASONS.hidden,
  REASONS.ignored,
  REASONS.secret,
  REASONS.outerLink,
  REASONS.personal,
  REASONS.large,
]);

/** Whether the check reports it if a shard needs this path. */
export const isLeftToCheck = ({ reason }: LeftOut): boolean => CHECKED_REASONS.has(reason);

/** What the user is told was left out, each path once. */
export function reportedLeftOut(leftOut: readonly LeftOut[], isChecked: boolean): LeftOut[] {
  const reported = leftOut.filter((each) => !isChecked || !isLeftToCheck(each));
  return [...new Map(reported.map((entry) => [entry.path, entry])).values()].sort((a, b) => comparePaths(a.path, b.path));
}

/** What version control, editors and file managers keep. No command's result depends on it. */
export const TOOL_FILE =
  /(^|\/)\.(git(ignore|attributes|modules|keep|hub|lab.*)?|hg.*|svn|DS_Store|idea|vscode|editorconfig|dockerignore|pre-commit.*|.*\.sw.)\/?$/;

/** Sorts left-out paths by how likely a command needs them. Top-level hidden files are often settings; hidden folders are caches. */
function rankOf(path: string): number {
  if (TOOL_FILE.test(path)) return 3;
  if (/(^|\/)\.[^/]*\/$/.test(path)) return 2;
  return path.includes('/.') ? 1 : 0;
}

/** One line for each reason, which starts with what a command most likely needs. */
export function leftOutLines(leftOut: readonly LeftOut[]): string[] {
  return Array.from(new Set(leftOut.map(({ reason }) => reason)), (reason) => {
    const paths = leftOut.filter((each) => each.reason === reason).map(({ path }) => path);
    paths.sort((a, b) => rankOf(a) - rankOf(b));
    return paths.length === 1 ? `left out: ${listed(paths)} ${reason}` : `left out: ${listed(paths)} (each ${reason})`;
  });
}

/** Why a call of the file system failed, as the rest of a sentence that starts with the path. */
export function unreadableReason(error: unknown): string {
  const { code, path = '' } = error as NodeJS.ErrnoException;
  if (code === 'EACCES' || code === 'EPERM') return REASONS.forbidden;
  // A browser cannot read the new contents.
  if (code === 'CONFLICT') return 'was changed or removed after it was added, and must be added again';
  if (code === 'EISDIR') return 'is a folder, not a file';
  if (code === 'ENOENT' && path.includes('\ufffd')) return 'has a name that is not UTF-8';
  return code === 'ENOENT' ? REASONS.absent : `cannot be read (${code ?? String(error)})`;
}
