import { execFileSync } from 'node:child_process';

import { expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';

/** The files and folders about what the manual calls a session: a notebook or service that a user works in. */
const ABOUT_SESSIONS = [
  'actors/job/sessions/',
  'actors/placement/sharing/sessions.ts',
  'agent/drivers/process/sessions/',
  'agent/sessions/',
  'bin/commands/jobs/run/run-session.ts',
  'contract/exec/session.ts',
  'docs/jobs/sessions.md',
  'docs/reference/sessions.md',
  'sdk/client/sessions/',
  'tests/faults/sessions.slow.test.ts',
  'tests/integration/builds/session-policy.slow.test.ts',
  'tests/simulation/sessions.test.ts',
  'tests/support/plain-session.ts',
  'tests/support/running-session.ts',
];

/** These are about logins. An installed MSI relies on the first two names, and a released migration never changes. */
const RELEASED = [
  'agent/telemetry/session-program.main.ts',
  'deploy/windows/session-task.xml',
  'store/migrations/2026-12-28-cli-sessions.ts',
];

it('"session" in a path means a user’s notebook or service, and not a link, an upload or a login', () => {
  const files = execFileSync('git', ['ls-files', '-z'], { cwd: ROOT, encoding: 'utf8' }).split('\0');
  const sourceOf = (file: string): string => file.replace(/^tests\/unit\/(.*?)(?:\.slow)?\.test\.ts$/, '$1.ts');
  const others = files.filter((file) => /session/i.test(file) && !ABOUT_SESSIONS.some((known) => sourceOf(file).startsWith(known)));
  expect(others).toEqual(RELEASED);
});
