import { readdir } from 'node:fs/promises';
import path from 'node:path';

import type { Vitals } from '#contract/agent/vitals.ts';
import type { Clock } from '#runtime/actor/host.ts';

import { holdReading } from './held-reading.ts';
import { run } from './run.ts';
import type { WindowsWatch } from './windows.ts';

/**
 * Whether somebody uses this machine. He comes first: the grid gives it nothing new then, and moves the answers of models elsewhere.
 *
 * - Linux: a session at the machine's own seat that is neither locked nor idle, by what logind says. Desktops tell it when they lock or
 *   darken the screen. Who is logged in over the network is no owner, nor is anybody on a machine without logind (`unwatched`).
 * - macOS and Windows: a key, a mouse or a touch in the last five minutes.
 */
export type Owner = Vitals['owner'];

export interface OwnerWatch {
  /** Never rejects: what cannot be read is `unknown`, and counts as present. */
  read(): Promise<Owner>;
}

export interface OwnerOptions {
  readonly clock: Clock;
  readonly platform: NodeJS.Platform;
  /** Where /run lies; a test gives a made-up tree. */
  readonly root?: string | undefined;
  /** Answers what a program prints. */
  readonly ask?: (program: string, args: readonly string[]) => Promise<string>;
  /** What Windows says, where that is the platform. */
  readonly windows?: Pick<WindowsWatch, 'read'> | undefined;
}

const AWAY_AFTER_MS = 300_000;
/** Whoever comes back is noticed by the next reading. One who sits there is seldom asked for. */
const PRESENT_HOLDS_MS = 5_000;
const SESSION_FIELDS = ['Seat', 'Class', 'Active', 'IdleHint', 'LockedHint'];

export function watchOwner({ clock, platform, root = '/', ask = run, windows }: OwnerOptions): OwnerWatch {
  if (windows !== undefined) return { read: async () => byIdleness(windows.read().idleMs) };
  if (platform !== 'linux' && platform !== 'darwin') return { read: async () => 'unwatched' };
  const look =
    platform === 'linux'
      ? () => linuxOwner(root, ask)
      : async () => byIdleness(macIdleMs(await ask('ioreg', ['-c', 'IOHIDSystem', '-d', '4'])));
  const read = (): Promise<Owner> => look().catch(() => 'unknown');
  return { read: holdReading(clock, read, (owner) => (owner === 'away' ? 0 : PRESENT_HOLDS_MS)) };
}

/** -1: the system does not say it. */
function byIdleness(ms: number): Owner {
  if (ms < 0) return 'unknown';
  return ms < AWAY_AFTER_MS ? 'present' : 'away';
}

async function linuxOwner(root: string, ask: NonNullable<OwnerOptions['ask']>): Promise<Owner> {
  const names = await readdir(path.join(root, 'run/systemd/sessions')).catch((error: unknown) => {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return null;
    throw error;
  });
  if (names === null) return 'unwatched';
  // Beside each session there may be a pipe that ends with it.
  const sessions = names.filter((name) => /^[0-9a-z]+$/i.test(name));
  if (sessions.length === 0) return 'away';
  return ownerOfSessions(await ask('loginctl', ['show-session', ...sessions, ...SESSION_FIELDS.map((field) => `--property=${field}`)]));
}

/** A block of `Field=value` for each session, with an empty line between two. */
export function ownerOfSessions(text: string): Owner {
  const sessions = text.split(/\n\s*\n/).map((block) => new Set(block.split('\n').map((line) => line.trim())));
  const isPresent = sessions.some(
    (session) =>
      session.has('Class=user') &&
      session.has('Active=yes') &&
      session.has('IdleHint=no') &&
      !session.has('LockedHint=yes') &&
      // Who comes over the network has none.
      !session.has('Seat='),
  );
  return isPresent ? 'present' : 'away';
}

/** `"HIDIdleTime" = 1234567890`, in nanoseconds. */
export function macIdleMs(text: string): number {
  const nanoseconds = /"HIDIdleTime" = (\d+)/.exec(text)?.[1];
  return nanoseconds === undefined ? -1 : Number(nanoseconds) / 1e6;
}
