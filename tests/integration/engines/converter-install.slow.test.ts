import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it } from 'vitest';

import { signalGroup } from '#runtime/os/process-group.ts';
import { newInstallation } from '#tests/support/new-installation.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

/** Creates the prefix, and ends when the file `busy` in it has content or is gone. */
const CONDA = `#!/bin/sh
[ "$1" = create ] || exit 0
mkdir -p "$4/bin" && ln -s /bin/true "$4/bin/python" && touch "$4/busy"
while [ -e "$4/busy" ] && [ ! -s "$4/busy" ]; do sleep 0.1; done
`;

it('the converter’s installation is not killed with a preview that runs out of time', async () => {
  const cwd = await temporaryFolder('converter');
  const { environment } = await newInstallation(cwd, ['agent', 'bin/conversion', 'contract', 'runtime']);
  const env = { ...process.env, ...environment, MAMBA_EXE: path.join(cwd, 'conda') };
  await writeFile(env.MAMBA_EXE, CONDA, { mode: 0o755 });
  const script = "import('./bin/conversion/converter-install.ts').then((module) => module.installConverter(() => {}))";
  const preview = spawn(process.execPath, ['-e', script], { cwd, env, detached: true, stdio: 'inherit' });
  const file = (name: string): string => path.join(cwd, 'cache/converter-3.12', name);
  await expect.poll(() => existsSync(file('busy')), { timeout: 30_000 }).toBe(true);
  signalGroup(preview, 'SIGKILL');
  await once(preview, 'exit');
  await writeFile(file('busy'), 'done');
  await expect.poll(() => existsSync(file('.complete'))).toBe(true);
});
