import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { promisify } from 'node:util';

import { expect, it } from 'vitest';

const PROGRAM = `
  import { spawn } from 'node:child_process';
  import { readFileSync } from 'node:fs';
  import { getPriority } from 'node:os';
  import { lowerPriority, lowerSessionPriority } from '${import.meta.resolve('#runtime/os/priority.ts')}';
  const session = () => readFileSync('/proc/self/autogroup', 'utf8');
  const before = session();
  const child = spawn('cat');
  lowerPriority(child.pid);
  lowerSessionPriority({ after: () => ({ cancel() {} }) }, child.pid);
  console.log(JSON.stringify({ child: getPriority(child.pid) >= 10, isSessionKept: session() === before }));
  child.stdin.end();
`;

it.runIf(existsSync('/proc/self/autogroup'))('does not lower the session that a child shares with its parent', async () => {
  // In a session of its own, because the fault would change that of the tests for good.
  const { stdout } = await promisify(execFile)('setsid', ['--wait', process.execPath, '--input-type=module', '-e', PROGRAM]);
  expect(JSON.parse(stdout)).toEqual({ child: true, isSessionKept: true });
});
