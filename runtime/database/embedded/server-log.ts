import { open, stat } from 'node:fs/promises';

import { readIfPresent } from '#runtime/os/missing-file.ts';
import { rename } from '#runtime/os/rename.ts';

const MAX_LOG_BYTES = 4 * 1024 * 1024;

/** The open log of one run of the server. */
export interface ServerLog {
  readonly fd: number;
  close(): Promise<void>;
  /** The last lines that this run has written, for an error message. */
  tail(): Promise<string>;
}

/** Opens the server's log for appending. A log over 4 MiB is first rotated to `<file>.1`, which replaces the previous one. */
export async function openServerLog(file: string, maxBytes = MAX_LOG_BYTES): Promise<ServerLog> {
  const size = (await stat(file).catch(() => null))?.size ?? 0;
  if (size > maxBytes) await rename(file, `${file}.1`);
  const handle = await open(file, 'a', 0o600);
  const { size: from } = await handle.stat();
  return {
    fd: handle.fd,
    close: () => handle.close(),
    async tail() {
      const text = (await readIfPresent(file)) ?? '';
      return Buffer.from(text).subarray(from).toString('utf8').trim().split('\n').slice(-8).join('\n').slice(-2_000);
    },
  };
}
