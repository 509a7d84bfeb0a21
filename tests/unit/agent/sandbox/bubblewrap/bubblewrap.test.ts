import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { isAlive } from '#tests/support/process-list.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const MODULE = path.resolve(import.meta.dirname, '../../../../../agent/sandbox/bubblewrap/bubblewrap.ts');

it.runIf(process.platform === 'linux')(
  'a program ran for ever when its agent was killed while bubblewrap was about to begin it',
  async () => {
    // Real bubblewrap misses its agent's death only during a few milliseconds. This stand-in always does.
    const bubblewrap = path.join(await temporaryFolder('bubblewrap'), 'bwrap');
    writeFileSync(bubblewrap, '#!/bin/sh\nexec sleep 600');
    chmodSync(bubblewrap, 0o700);
    const program = { file: '/usr/bin/true', args: [], cwd: '/', reads: [], writes: [] };
    const start = `import(${JSON.stringify(MODULE)}).then((m) =>
    console.log(m.createBubblewrap(${JSON.stringify(bubblewrap)}, 'x64').spawn(${JSON.stringify(program)}).pid))`;
    const agent = spawn(process.execPath, ['--no-warnings', '-e', start], { stdio: ['ignore', 'pipe', 'inherit'] });
    const [printed] = (await once(agent.stdout, 'data')) as [Buffer];
    const pid = Number(printed.toString());
    expect(isAlive(pid)).toBe(true);
    agent.kill('SIGKILL');
    await once(agent, 'exit');
    try {
      await waitUntil('nothing of it is left', () => !isAlive(pid));
    } finally {
      if (isAlive(pid)) process.kill(-pid, 'SIGKILL');
    }
  },
);
