import { readdir } from 'node:fs/promises';
import path from 'node:path';

import type { Vitals } from '#contract/agent/vitals.ts';
import type { Clock } from '#runtime/actor/host.ts';
import { nullIfMissing } from '#runtime/os/missing-file.ts';
import { readKernelFile } from '#runtime/os/processes.ts';

import { holdReading } from './held-reading.ts';
import { run } from './run.ts';
import type { WindowsSensors } from './windows.ts';

/**
 * Whether someone is using this machine. That user has priority: the machine gets no new work, and its completions move elsewhere.
 *
 * - Linux: logind reports a session on a local seat that is neither locked nor idle. Desktops report when they lock or blank the screen.
 *   Remote logins do not count, and a machine without logind is `unwatched`. So is WSL, which cannot see the user of Windows.
 * - macOS and Windows: there was keyboard, mouse or touch input in the last five minutes.
 */
export type Owner = Vitals['owner'];

export interface OwnerWatch {
  /** Never rejects: what cannot be read is `unknown`, and counts as present. */
  read(): Promise<Owner>;
}

export interface OwnerOptions {
  readonly clock: Clock;
  readonly platform: NodeJS.Platform;
  /** The root of /run; tests pass a fake tree. */
  readonly root?: string | undefined;
  /** Runs a program and returns its output. */
  readonly ask?: (program: string, args: readonly string[]) => Promise<string>;
  /** The source of readings on Windows. */
  readonly windows?: WindowsSensors | undefined;
}

const AWAY_AFTER_MS = 300_000;
/** A returning user is noticed by the next reading. While a user is present, the check runs only this often. */
const PRESENT_HOLDS_MS = 5_000;
const MAX_SESSION_TRIES = 5;
const SESSION_FIELDS = ['Seat', 'Class', 'Active', 'IdleHint', 'LockedHint'];

export function watchOwner({ clock, platform, root = '/', ask = run, windows }: OwnerOptions): OwnerWatch {
  if (windows !== undefined) {
    return {
      async read() {
        const idleMs = windows.idleMs();
        return typeof idleMs === 'number' ? byIdleness(idleMs) : 'unknown';
      },
    };
  }
  if (platform !== 'linux' && platform !== 'darwin') return { read: async () => 'unwatched' };
  const poll =
    platform === 'linux'
      ? () => linuxOwner(root, ask)
      : async () => byIdleness(macIdleMs(await ask('ioreg', ['-c', 'IOHIDSystem', '-d', '4'])));
  const read = (): Promise<Owner> => poll().catch(() => 'unknown');
  return { read: holdReading(clock, read, (owner) => (owner === 'away' ? 0 : PRESENT_HOLDS_MS)) };
}

/** -1 means that the system does not report the idle time. */
function byIdleness(ms: number): Owner {
  if (ms < 0) return 'unknown';
  return ms < AWAY_AFTER_MS ? 'present' : 'away';
}

async function linuxOwner(root: string, ask: NonNullable<OwnerOptions['ask']>): Promise<Owner> {
  const sessions = isWsl(root) ? null : await describeSessions(SESSION_FIELDS, root, ask);
  return sessions === null ? 'unwatched' : ownerOfSessions(sessions);
}

export function isWsl(root = '/'): boolean {
  return /microsoft/i.test(readKernelFile(path.join(root, 'proc/sys/kernel/osrelease')));
}

/** These fields of all sessions, as `loginctl` prints them; null on a machine without logind. */
export async function describeSessions(
  fields: readonly string[],
  root = '/',
  ask: NonNullable<OwnerOptions['ask']> = run,
): Promise<string | null> {
  for (let tries = 1; ; tries++) {
    const sessions = await listSessions(root);
    if (sessions === null) return null;
    if (sessions.length === 0) return '';
    try {
      return await ask('loginctl', ['show-session', ...sessions, ...fields.map((field) => `--property=${field}`)]);
    } catch (error) {
      // loginctl fails if one of the sessions has ended meanwhile, as after any SSH command.
      const left = (await listSessions(root)) ?? [];
      if (tries === MAX_SESSION_TRIES || sessions.every((session) => left.includes(session))) throw error;
    }
  }
}

async function listSessions(root: string): Promise<string[] | null> {
  const names = await readdir(path.join(root, 'run/systemd/sessions')).catch(nullIfMissing);
  // A session may also have a pipe in this folder, which is skipped.
  return names?.filter((name) => /^[0-9a-z]+$/i.test(name)) ?? null;
}

/** The text has a block of `Field=value` lines for each session, with an empty line between blocks. */
export function ownerOfSessions(text: string): Owner {
  const sessions = text.split(/\n\s*\n/).map((block) => new Set(block.split('\n').map((line) => line.trim())));
  const isPresent = sessions.some(
    (session) =>
      session.has('Class=user') &&
      session.has('Active=yes') &&
      session.has('IdleHint=no') &&
      !session.has('LockedHint=yes') &&
      // A remote session has no seat.
      !session.has('Seat='),
  );
  return isPresent ? 'present' : 'away';
}

/** `"HIDIdleTime" = 1234567890`, in nanoseconds. */
export function macIdleMs(text: string): number {
  const nanoseconds = /"HIDIdleTime" = (\d+)/.exec(text)?.[1];
  return nanoseconds === undefined ? -1 : Number(nanoseconds) / 1e6;
}
