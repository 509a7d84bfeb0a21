import type { FileStats } from '#runtime/files/file-platform.ts';

/** An input file of a shard. */
export interface FoundFile {
  /** The file's name in the job, with `/` between the parts. */
  readonly path: string;
  /** The file's absolute path on this machine. */
  readonly location: string;
  readonly size: number;
  readonly modifiedMs: number;
  /** The time of the last change of its contents or attributes, which no program can set. */
  readonly changedMs?: number | undefined;
  readonly inode?: number | undefined;
  readonly executable: boolean;
  /** As in a `FileEntry`. */
  readonly mode?: number | undefined;
  /** `location` is a link to the file. */
  readonly isLink?: true;
  /** The entry is a folder, whose contents are not listed yet. */
  readonly isFolder?: true;
}

export function foundFile(name: string, location: string, { size, mtimeMs, ctimeMs, ino, mode }: FileStats): FoundFile {
  return { path: name, location, size, modifiedMs: mtimeMs, changedMs: ctimeMs, inode: ino, executable: (mode & 0o111) !== 0 };
}
