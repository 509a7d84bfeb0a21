import { symlinkSync } from 'node:fs';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { CACHE_FOLDER, ROOT } from '#runtime/programs/locations.js';
import { startTestGrid } from '#tests/faults/grid-under-test.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { createMachine, createToken, untilJoined } from '#tests/support/test-machine.ts';

import { compileModules } from '../../../scripts/package/compile.ts';

it('a coordinator that runs from the compiled npm package serves a working agent', async () => {
  const installed = path.join(await temporaryFolder('installed'), 'node_modules', 'corpgrid');
  compileModules(path.join(installed, 'dist'));
  symlinkSync(path.join(ROOT, 'node_modules'), path.join(installed, 'node_modules'));
  const program = path.join(installed, 'dist', 'bin', 'corpgrid.js');
  const grid = await startTestGrid({ program, environment: { CORPGRID_TLS: 'auto', CORPGRID_CACHE_DIR: CACHE_FOLDER } });
  const machine = createMachine();
  onTestFinished(() => machine.end());

  const agent = machine.start(`${(await createToken(grid)).join} --no-service --name installed --while-in-use`);
  await untilJoined(grid, 'installed', agent);
  expect(await grid.corpgrid('run', '--no-workdir', '--', 'echo', 'hello')).toMatchObject({ code: 0, stdout: 'hello\n' });
});
