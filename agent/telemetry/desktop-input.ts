import type { Clock } from '#runtime/actor/host.ts';
import { askPipe, PipeServer } from '#runtime/os/windows/pipes.ts';
import { userSessions } from '#runtime/os/windows/logons.ts';

import type { WindowsSensors } from './windows.ts';

/**
 * The input of the machine's users, as the agent's Windows service sees it. A service cannot read input, so session-program.main.ts runs in
 * each session and sends its idle milliseconds. A report counts only for its caller's session. Any other message asks for the reading.
 */

export const SESSIONS_PIPE = String.raw`\\.\pipe\corpgrid-agent-sessions`;
/** A session's program counts as missing once it has sent no report for this long. */
const SILENT_MS = 5_000;
/** Listing the sessions reads all processes, so a new one is noticed only after this time. */
const LIST_MS = 3_000;
const ASK_MS = 10_000;

type Idleness = Pick<WindowsSensors, 'idleMs'>;
type Reading = ReturnType<Idleness['idleMs']>;

/** @param server and `list`: tests pass doubles */
export function watchSessions(
  clock: Pick<Clock, 'now'>,
  server: Pick<PipeServer, 'poll'> = new PipeServer(SESSIONS_PIPE, 'users'),
  list = userSessions,
): Idleness {
  const reports = new Map<{ readonly session: number; readonly pipe: { readonly isOpen: boolean } }, { idleMs: number; at: number }>();
  let listed = { sessions: [] as number[], at: -Infinity };

  function shortestIdleTime(now: number): Reading {
    if (now - listed.at >= LIST_MS) listed = { sessions: list(), at: now };
    for (const [caller, { at }] of reports) if (!caller.pipe.isOpen || now - at >= SILENT_MS) reports.delete(caller);
    const missing = listed.sessions.find((id) => ![...reports.keys()].some(({ session }) => session === id));
    if (missing !== undefined) return { reason: `the scheduled task "CorpGrid session" does not report from session ${missing}` };
    return Math.min(Number.MAX_SAFE_INTEGER, ...Array.from(reports.values(), ({ idleMs }) => idleMs));
  }

  return {
    idleMs() {
      const now = clock.now();
      try {
        server.poll((message, caller) => {
          if (/^\d{1,10}$/.test(message)) reports.set(caller, { idleMs: Number(message), at: now });
          else caller.pipe.write(JSON.stringify(shortestIdleTime(now)));
        });
        const reading = shortestIdleTime(now);
        // The result is 0 rather than unknown, which would keep new work away but let running work continue.
        return typeof reading === 'number' ? reading : 0;
      } catch {
        return 0;
      }
    },
  };
}

/** The running agent's reading, for another process. Never rejects. */
export async function askSessions(): Promise<Idleness> {
  const reading = await askPipe(SESSIONS_PIPE, '?', ASK_MS)
    .then((reply) => JSON.parse(reply) as Reading)
    .catch(() => ({ reason: 'no agent takes the reports of the sessions: it is not running, or has --while-in-use' }));
  return { idleMs: () => reading };
}
