import { GridError } from '../errors.ts';

/**
 * Without Git LFS, `git clone` leaves a short text in place of each large file of a model.
 *
 * @throws GridError BAD_MODEL if the bytes are the start of such a text
 */
export function refuseLfsPointer(start: Uint8Array, name: string): void {
  if (!new TextDecoder().decode(start.subarray(0, 32)).startsWith('version https://git-lfs')) return;
  throw new GridError('BAD_MODEL', `${name} is a Git LFS pointer, not the file itself`, {
    fix: 'run `git lfs pull` in its repository, or download the model with `hf download`',
  });
}
