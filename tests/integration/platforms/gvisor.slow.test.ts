import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

import { expect, it } from 'vitest';

import { ROOT } from '#runtime/programs/locations.js';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** gVisor has no network here, and keeps all writes in its memory. Its processes end with this script. */
const SCRIPT = `
  cd "$(mktemp -d)"; chmod 755 .; export XDG_CONFIG_HOME=$PWD/config
  mkfifo started
  corpgrid up --json --no-ui --port 0 --data data --with-agent --sandbox own >started &
  exec 3<started; sed /}/q <&3 >up.json
  export CORPGRID_URL=$(node -p 'require("./up.json").url') CORPGRID_KEY=$(node -p 'require("./up.json").adminKey')
  mkdir project; cd project; seq 3 >a.txt; seq 5 >b.txt
  corpgrid run --each '*.txt' --output '*.gz' -- gzip {file}
  gunzip -c $(find . -name '*.gz') | wc -l
  corpgrid run --no-workdir --memory 1G -- python3 -c 'import threading; x = b"x" * 10**8; [threading.Timer(2, int).start() for _ in range(70)]'
  corpgrid run --no-workdir --time 30s --memory 64M -- perl -e '$x = 1 x 2e8; sleep' || echo failed`;

it('a grid under gVisor runs commands in the grade own, and limits their memory', { timeout: 300_000 }, async () => {
  const runsc = [process.env['CORPGRID_RUNSC'] ?? '', '--root', await temporaryFolder('gvisor'), '--network=none', '--ignore-cgroups'];
  const env = { ...process.env, PATH: `${ROOT}/bin:${process.env['PATH']}` };
  const { stdout, stderr } = await promisify(execFile)('unshare', ['--mount', ...runsc, 'do', 'sh', '-ec', SCRIPT], {
    env,
    timeout: 280_000,
  });
  expect(stdout, stderr).toBe('8\nfailed\n');
  expect(stderr).toContain('memory limit');
});
