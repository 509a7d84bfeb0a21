import type { Clock } from '#runtime/actor/host.ts';

import { cacheReading, inBackground } from './cached-reading.ts';
import { AWAY_AFTER_MS, byIdleness, type Owner } from './idleness.ts';
import { isInUse, readSessions } from './logind.ts';
import { watchMacUser } from './mac-user.ts';
import { linuxTable, macTable, type ProcessTable, windowsTable } from './process-tables.ts';
import { type Ask, run } from './run.ts';
import { watchLoad } from './user-load.ts';
import type { WindowsSensors } from './windows.ts';
import { isWsl, type WindowsHost } from './wsl.ts';

/**
 * Whether someone is using this machine: through an unlocked desktop, a terminal, or the sustained load of their programs. That user has
 * priority. A Linux machine without logind is `unwatched`, and so is WSL without PowerShell.
 */
export interface OwnerWatch {
  /** Never rejects: what cannot be read is `unknown`, and counts as present. */
  read(): Promise<Owner>;
  /** The last reading found no active session, so only load can have made it `present`. The grid is not told. */
  isUnattended(): boolean;
}

export interface OwnerOptions {
  readonly clock: Clock;
  readonly platform: NodeJS.Platform;
  /** The root of /run, /dev and /proc; tests pass a fake tree. */
  readonly root?: string | undefined;
  readonly ask?: Ask;
  /** The source of readings on Windows. */
  readonly windows?: WindowsSensors | undefined;
  /** The source of readings in WSL. */
  readonly wsl?: WindowsHost | undefined;
}

/** While a user is present, the sessions are read only this often, and half as often once the user has stayed for `LONG_VISIT_MS`. */
const PRESENT_CACHE_MS = 5_000;
const LONG_VISIT_MS = 30_000;
/** A machine has slept if two readings are this far apart. */
const SLEPT_MS = 30_000;
const RESUME_MS = 1_000;

export function watchOwner(options: OwnerOptions): OwnerWatch {
  const { clock, windows, wsl } = options;
  let readAt = clock.wall();
  let resumedAt = -Infinity;
  // A system may reset its idle time when it resumes, so only later input counts.
  const poll = sessionReader(options, (ms) => (ms >= 0 && clock.now() - ms <= resumedAt + RESUME_MS ? AWAY_AFTER_MS : ms));
  let session: Owner = 'unknown';
  let awayAt = clock.now();
  const cacheMs = (): number => PRESENT_CACHE_MS * (clock.now() - awayAt < LONG_VISIT_MS ? 1 : 2);
  const hostCores = (): number => wsl?.read()?.cores ?? 0;
  const isBusy = inBackground(watchLoad(clock, tableOf(options), () => session !== 'away', hostCores));
  async function read(): Promise<Owner> {
    if (session === 'away' && clock.wall() - readAt > SLEPT_MS) resumedAt = clock.now();
    readAt = clock.wall();
    session = await poll().catch(() => 'unknown');
    if (session === 'away') awayAt = clock.now();
    return session !== 'unwatched' && (await isBusy()) ? 'present' : session;
  }
  // Nothing is cached on Windows, where the agent's service must empty the pipe of the sessions' reports at each reading.
  const readCached = cacheReading(clock, read, (owner) => (owner === 'away' || windows || wsl ? 0 : cacheMs()));
  return { read: readCached, isUnattended: () => session === 'away' };
}

function sessionReader(
  { clock, platform, root = '/', ask = run, windows, wsl }: OwnerOptions,
  sinceInput: (idleMs: number) => number,
): () => Promise<Owner> {
  if (platform === 'darwin') return watchMacUser(clock, root, ask, sinceInput);
  return async () => {
    if (windows !== undefined) {
      const idleMs = windows.idleMs();
      return typeof idleMs === 'number' ? byIdleness(sinceInput(idleMs)) : 'unknown';
    }
    if (wsl !== undefined) {
      await wsl.started;
      const host = wsl.read();
      const owner = byIdleness(host?.idleMs ?? -1);
      return owner === 'away' && host?.isAtScreen !== true ? 'unknown' : owner;
    }
    const sessions = platform !== 'linux' || isWsl(root) ? null : await readSessions(root, ask);
    if (sessions === null) return 'unwatched';
    return sessions.some((session) => isInUse(session, root, clock.wall())) ? 'present' : 'away';
  };
}

function tableOf({ clock, platform, root = '/', ask = run }: OwnerOptions): ProcessTable {
  if (platform === 'linux' || root !== '/') return linuxTable(root);
  return platform === 'darwin' ? macTable(ask) : windowsTable(() => clock.wall());
}
