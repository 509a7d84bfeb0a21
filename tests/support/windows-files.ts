import { type FileHandle, open } from 'node:fs/promises';

import { onTestFinished, vi } from 'vitest';

/** For the current test, truncating through a file handle fails, as it does on Windows for a handle that was opened for appending. */
export async function refuseTruncationByHandle(): Promise<void> {
  await using handle = await open(import.meta.filename);
  const refusal = Object.assign(new Error('EPERM: operation not permitted, ftruncate'), { code: 'EPERM' });
  const spy = vi.spyOn(Object.getPrototypeOf(handle) as FileHandle, 'truncate').mockRejectedValue(refusal);
  onTestFinished(() => spy.mockRestore());
}
