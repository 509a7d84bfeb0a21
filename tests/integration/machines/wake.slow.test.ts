import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';

import { expect, it } from 'vitest';

import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it.skipIf(process.platform !== 'linux' || process.getuid?.() !== 0)(
  'the agents of two coordinators broadcast a wake packet for a desk that fell asleep before a restart (needs Linux and root)',
  { timeout: 300_000 },
  async () => {
    const scene = path.join(import.meta.dirname, '../../support/network/wake-process.ts');
    // The shell is process 1, and reaps orphans.
    const args = ['--net', '--mount', '--pid', '--mount-proc', '--kill-child', 'sh', '-c', '"$@"; exit', 'sh', process.execPath, scene];
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/_proxy$|^(S3_|DATABASE_URL|REDIS_URL)/i.test(name)));
    const { stdout } = await promisify(execFile)('unshare', args, {
      cwd: await temporaryFolder('wake'),
      env,
      timeout: 280_000,
      killSignal: 'SIGKILL',
    });
    const packet = `ffffffffffff${'02000000000a'.repeat(16)}`;
    expect(JSON.parse(stdout)).toEqual({
      list: expect.stringMatching(/ a +asleep .*\ncannot wake a: no agent is awake in the subnet/),
      refusal: 'Error: this machine has no interface in 10.63.0.31/32',
      packets: [`10.63.0.11 ${packet}`, `10.63.0.12 ${packet}`],
      state: 'done',
    });
  },
);
