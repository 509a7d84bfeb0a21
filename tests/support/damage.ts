import { chmod, open, rm, stat } from 'node:fs/promises';

/** What a virus scanner, a disk cleaner or a crash does to a file. */
export const DAMAGES = ['removed', 'emptied', 'cut short', 'one byte changed'] as const;
export type Damage = (typeof DAMAGES)[number];

/**
 * Damages a file in place, also a read-only one. An empty file can only be removed.
 *
 * @param random gives a number in [0, 1), which chooses the position of the cut or the byte
 */
export async function damage(file: string, kind: Damage, random: () => number = () => 0.5): Promise<void> {
  if (kind === 'removed') return rm(file);
  const { size, mode } = await stat(file);
  if (size === 0) return;
  const isReadOnly = (mode & 0o200) === 0;
  if (isReadOnly) await chmod(file, mode | 0o200);
  await using handle = await open(file, 'r+');
  if (isReadOnly) await chmod(file, mode);
  const position = Math.floor(random() * size);
  if (kind !== 'one byte changed') return await handle.truncate(kind === 'emptied' ? 0 : position);
  const { buffer } = await handle.read(Buffer.alloc(1), 0, 1, position);
  await handle.write(Uint8Array.of(buffer.readUInt8() ^ 1), 0, 1, position);
}
