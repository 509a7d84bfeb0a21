import { z } from 'zod';

import { parentsOf } from './relative-path.ts';

/** The entries in the listing of a file set (file-set.ts). */

/** The permission bits without setuid and setgid. */
const PERMISSIONS = 0o1777;
/** Present only if it differs from the usual one (`modeOf`). */
export const Mode = z.int().min(0).max(PERMISSIONS).optional();

const FileEntry = z.strictObject({
  type: z.literal('file'),
  path: z.string(),
  size: z.number().int().nonnegative(),
  sha256: z.string().regex(/^[0-9a-f]{64}$/),
  executable: z.boolean(),
  mode: Mode,
  /** In a result: the shard has left a link here that leads out of its working directory, to a file with these contents. */
  isLink: z.literal(true).optional(),
});
export type FileEntry = z.infer<typeof FileEntry>;

/** A folder needs an entry only if it is empty, has a mode, or has replaced a file or a link. With `isLink`, the shard has kept that link. */
export const Entry = z.discriminatedUnion('type', [
  FileEntry,
  z.strictObject({ type: z.literal('folder'), path: z.string(), mode: Mode, isLink: FileEntry.shape.isLink }),
  z.strictObject({ type: z.literal('link'), path: z.string(), target: z.string() }),
]);
export type Entry = z.infer<typeof Entry>;

/** A result also lists each input that its shard deleted, as a session's changes do: a folder, and every path that was in it. */
export const ResultEntry = z.discriminatedUnion('type', [
  ...Entry.options,
  z.strictObject({ type: z.literal('deleted'), path: z.string() }),
]);
export type ResultEntry = z.infer<typeof ResultEntry>;

/** The permission bits of a file or folder. The usual ones are 644 for a file that is not executable, and otherwise 755. */
export function modeOf(entry: { readonly executable?: boolean; readonly mode?: number | undefined }): number {
  return entry.mode ?? (entry.executable === false ? 0o644 : 0o755);
}

/** The permission bits of an input in a shard. Its owner may read a file and change a folder, so the agent can share and remove it. */
export function inputModeOf(entry: Exclude<Entry, { type: 'link' }>): number {
  return (modeOf(entry) & 0o777) | (entry.type === 'folder' ? 0o700 : 0o400);
}

/** The `inputModeOf` of the folders that have an entry, by path. The others have 755. */
export function folderModesOf(entries: readonly Entry[]): Map<string, number> {
  return new Map(entries.filter((entry) => entry.type === 'folder').map((entry) => [entry.path, inputModeOf(entry)]));
}

/** The entries of those folders above `path` that have a mode. `modes` has one for each folder, from the top. */
export function foldersAbove(path: string, modes: readonly number[] = []): Extract<Entry, { type: 'folder' }>[] {
  const folders = parentsOf(path).map((name, n) => ({ type: 'folder', path: name, mode: modes[n] ?? 0o755 }) as const);
  return folders.filter(({ mode }) => mode !== 0o755);
}

/** The entry of a file or folder that has this `Stats.mode`. */
export function withMode<E extends Exclude<Entry, { type: 'link' }>>(entry: E, mode: number): E {
  const usual = entry.type === 'file' ? { ...entry, executable: (mode & 0o100) !== 0 } : entry;
  return (mode & PERMISSIONS) === modeOf(usual) ? usual : { ...usual, mode: mode & PERMISSIONS };
}
