import { expect, it } from 'vitest';

import { watchOwner } from '#agent/telemetry/owner.ts';
import { watchSessions } from '#agent/telemetry/desktop-input.ts';
import type { Caller } from '#runtime/os/windows/pipes.ts';

/** The rules for several sessions, which Wine lacks. tests/integration/platforms/msi.slow.test.ts runs the real pipe. */

const LONG_IDLE = '600000';

function machine(...sessions: number[]) {
  let now = 0;
  const clock = { now: () => now, wall: () => now };
  const waiting: [string, Caller][] = [];
  const server = { poll: (receive: (...message: [string, Caller]) => void) => waiting.splice(0).forEach((each) => receive(...each)) };
  const windows = { ...watchSessions(clock, server, () => [...sessions]), power: () => 'mains' as const };
  function program(session: number) {
    const replies: string[] = [];
    const pipe = { isOpen: true, write: (reply: string) => replies.push(reply) };
    const caller = { session, pipe } as unknown as Caller;
    return { pipe, replies, send: (message: string) => waiting.push([message, caller]) };
  }
  const owner = watchOwner({ clock, platform: 'win32', windows });
  return { sessions, program, owner: () => owner.read(), pass: (ms: number) => (now += ms) };
}

it('works while nobody is logged on, and notices a logon', async () => {
  const { sessions, owner, pass } = machine();
  expect(await owner()).toBe('away');
  sessions.push(1);
  pass(3_000);
  expect(await owner()).toBe('present');
});

it('counts a report only for the session of its caller', async () => {
  const { program, owner } = machine(1, 2);
  const [atScreen, second, remote] = [program(1), program(1), program(2)];
  atScreen.send(LONG_IDLE);
  second.send(LONG_IDLE);
  expect(await owner()).toBe('present');
  remote.send('40');
  expect(await owner()).toBe('present');
  atScreen.send(LONG_IDLE);
  expect(await owner()).toBe('present');
  remote.send(LONG_IDLE);
  expect(await owner()).toBe('away');
});

it('lets no other program hide the input of a session', async () => {
  const { program, owner } = machine(1);
  program(1).send('40');
  program(1).send(LONG_IDLE);
  expect(await owner()).toBe('present');
});

it.each(['ends', 'is silent'])('counts a session as in use when its program %s', async (how) => {
  const { program, owner, pass } = machine(1);
  const reporter = program(1);
  reporter.send(LONG_IDLE);
  expect(await owner()).toBe('away');
  if (how === 'ends') reporter.pipe.isOpen = false;
  else pass(5_000);
  expect(await owner()).toBe('present');
});

it.each(['?', '', '-1', '1e9', '{"session":2}'])('takes %j for a question, and names the session that does not report', async (message) => {
  const { program, owner } = machine(2);
  const asker = program(2);
  asker.send(message);
  expect(await owner()).toBe('present');
  expect(asker.replies).toEqual([expect.stringContaining('does not report from session 2')]);
});

it('counts the machine as in use if the pipe cannot be served', () => {
  const poll = (): never => {
    throw new Error('the name is taken');
  };
  expect(watchSessions({ now: () => 0 }, { poll }, () => []).idleMs()).toBe(0);
});
