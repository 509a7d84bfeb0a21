import { existsSync, readdirSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import path from 'node:path';

import { nullIfMissing } from '#runtime/os/missing-file.ts';

import { AWAY_AFTER_MS, hasRecentInput } from './idleness.ts';
import { type Ask, run } from './run.ts';

const MAX_SESSION_TRIES = 5;
const FIELDS = ['Seat', 'Class', 'Type', 'State', 'Active', 'IdleHint', 'IdleSinceHint', 'LockedHint', 'TTY', 'User', 'Desktop'] as const;

export type LoginSession = Partial<Record<(typeof FIELDS)[number], string>>;

/** Null on a machine without logind. */
export async function readSessions(root = '/', ask: Ask = run): Promise<LoginSession[] | null> {
  for (let tries = 1; ; tries++) {
    const sessions = await listSessions(root);
    if (sessions === null) return null;
    if (sessions.length === 0) return [];
    try {
      return parseSessions(await ask('loginctl', ['show-session', ...sessions, ...FIELDS.map((field) => `--property=${field}`)]));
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
function parseSessions(text: string): LoginSession[] {
  const parse = (block: string): LoginSession => Object.fromEntries(block.split('\n').map((line) => line.trim().split('=')));
  const sessions = text.split(/\n\s*\n/).map(parse);
  // A session is closing if its user has logged out and left a process behind.
  return sessions.filter(({ State }) => State !== 'closing');
}

export const isGraphical = ({ Type = '' }: LoginSession): boolean => ['x11', 'wayland', 'mir'].includes(Type);
/** A greeter or a cron job is not a user's session. `user-early` is that of root. */
export const isUnlockedUser = ({ Class, LockedHint }: LoginSession): boolean =>
  (Class === 'user' || Class === 'user-early') && LockedHint !== 'yes';

/** A desktop reports its own idleness, which video calls and presentations inhibit. A terminal is judged by its last input. */
export function isInUse(session: LoginSession, root: string, wall: number): boolean {
  if (!isUnlockedUser(session) || session.Active !== 'yes' || session.IdleHint !== 'no') return false;
  if (isGraphical(session)) return true;
  const inputAt = Number(session.IdleSinceHint) / 1_000;
  if (inputAt > 0) return wall - inputAt < AWAY_AFTER_MS;
  if (session.Seat !== '' || session.TTY) return true;
  // sshd opens the session before its terminal, so logind may not know of one.
  const folder = path.join(root, 'dev/pts');
  if (session.Type !== 'tty' || !existsSync(folder)) return false;
  return readdirSync(folder).some((name) => name !== 'ptmx' && hasRecentInput(path.join(folder, name), wall, Number(session.User)));
}
