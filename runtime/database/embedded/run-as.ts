import { GridError } from '#runtime/errors.ts';
import { runProgram } from './run-program.ts';

/**
 * The user that the server runs as. PostgreSQL refuses to run as root, so root tries these modes in order:
 *
 * 1. `namespace`: a user namespace that maps root to the user `nobody`. The files stay owned by root, so they may be in a folder that only
 *    root can enter. Some containers forbid this.
 * 2. `nobody`: the process runs as the user `nobody`. Files that this user cannot reach are relocated.
 *
 * All other users run the server as `self`.
 */
export interface RunAs {
  readonly way: RunMode;
  /** The command and arguments that precede the program. */
  readonly prefix: readonly string[];
  readonly ids: { readonly uid?: number; readonly gid?: number };
}

export type RunMode = 'self' | 'namespace' | 'nobody';

/** The uid of the user `nobody`. PostgreSQL does not start unless it is in the user database. */
export const NOBODY = 65_534;

const MODES: Record<RunMode, RunAs> = {
  self: { way: 'self', prefix: [], ids: {} },
  namespace: { way: 'namespace', prefix: ['unshare', '--user', `--map-user=${NOBODY}`, `--map-group=${NOBODY}`], ids: {} },
  nobody: { way: 'nobody', prefix: [], ids: { uid: NOBODY, gid: NOBODY } },
};

/** The modes that may work for this process, best first. */
export function availableModes(): readonly RunMode[] {
  return process.platform === 'win32' || process.getuid?.() !== 0 ? ['self'] : ['namespace', 'nobody'];
}

/**
 * Returns the first mode that this machine allows.
 * @throws GridError DATABASE if it allows none
 */
export async function chooseRunAs(modes: readonly RunMode[] = availableModes()): Promise<RunAs> {
  const refusals: string[] = [];
  for (const mode of modes) {
    const runAs = MODES[mode];
    if (mode === 'self') return runAs;
    // That user may be unable to read the folders of root's PATH. initdb needs this shell too.
    const result = await runProgram([...runAs.prefix, '/bin/sh', '-c', ':'], runAs.ids);
    if (result.status === 0) return runAs;
    refusals.push(`${mode}: ${result.stderr.trim() || (result.code ?? `status ${result.status}`)}`);
  }
  throw new GridError(
    'DATABASE',
    `PostgreSQL refuses to run as root, and root cannot switch to another user on this machine (${refusals.join('; ')}).`,
    {
      fix: 'Start CorpGrid as an ordinary user, or set DATABASE_URL to a PostgreSQL 15 or newer.',
    },
  );
}

/** The user who must own the cluster's files; null on Windows. */
export function fileOwner(runAs: RunAs): number | null {
  return process.platform === 'win32' ? null : (runAs.ids.uid ?? process.getuid?.() ?? null);
}

/** A command prefix that stops a Linux server when the thread that started it exits. It must directly precede the program. */
export async function parentDeathGuard(): Promise<readonly string[]> {
  if (process.platform !== 'linux') return [];
  const guard = ['setpriv', '--pdeathsig', 'INT'];
  return (await runProgram([...guard, 'true'])).status === 0 ? guard : [];
}
