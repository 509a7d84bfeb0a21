import { setTimeout as sleep } from 'node:timers/promises';

import { WIN } from '#runtime/os/windows/declarations.ts';
import { connectPipe } from '#runtime/os/windows/pipes.ts';
import { loadWin32 } from '#runtime/os/windows/win32.ts';

import { SESSIONS_PIPE } from './desktop-input.ts';
import { sessionIdleMs } from './windows.ts';

/**
 * Tells the agent's Windows service how long this login session has had no input, and nothing else. It ends with the agent, so that an
 * upgrade finds no file in use, and deploy/windows/session-task.xml starts it again.
 */

const EVERY_MS = 250;

const win32 = loadWin32();
// `Local\` is the namespace of this session.
win32.open('CreateMutexW', null, 0, String.raw`Local\corpgrid-session`);
if (win32.call('GetLastError') !== WIN.ERROR_ALREADY_EXISTS) {
  const pipe = await connectPipe(SESSIONS_PIPE).catch(() => process.exit());
  for (; pipe.isOpen; await sleep(EVERY_MS)) pipe.write(String(sessionIdleMs(win32) ?? 0));
}
