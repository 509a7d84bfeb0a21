import { readIfPresent } from '#runtime/os/missing-file.ts';

import path from 'node:path';

/** The contents of a running server's `postmaster.pid`. */
export interface PostmasterPid {
  readonly pid: number;
  readonly dataFolder: string;
  /** The server's start time, in seconds since 1970. */
  readonly startedAt: number | null;
  /** Null until the server has written it. */
  readonly port: number | null;
  readonly status: 'starting' | 'ready' | 'standby' | 'stopping' | null;
}

const STATUS = new Set(['starting', 'ready', 'standby', 'stopping']);

/**
 * Parses `postmaster.pid`. Its lines are 1 pid, 2 data folder, 3 start time, 4 port, 8 status (LOCK_FILE_LINE_* in PostgreSQL's
 * `miscadmin.h`). Returns null unless it starts with a pid and a folder, for example while it is being written.
 */
export function parsePostmasterPid(text: string): PostmasterPid | null {
  const lines = text.split('\n').map((line) => line.trim());
  // A server in single-user mode writes its pid as a negative number.
  const pid = Math.abs(integer(lines[0]) ?? 0);
  const dataFolder = lines[1] ?? '';
  if (pid === 0 || dataFolder === '') return null;
  const status = lines[7] ?? '';
  return {
    pid,
    dataFolder,
    startedAt: integer(lines[2]),
    port: integer(lines[3]),
    status: STATUS.has(status) ? (status as PostmasterPid['status']) : null,
  };
}

export async function readPostmasterPid(dataFolder: string): Promise<PostmasterPid | null> {
  const text = await readIfPresent(path.join(dataFolder, 'postmaster.pid'));
  return text === null ? null : parsePostmasterPid(text);
}

function integer(text: string | undefined): number | null {
  return text !== undefined && /^-?\d{1,10}$/.test(text) ? Number(text) : null;
}
