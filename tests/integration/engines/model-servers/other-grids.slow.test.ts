import { rename } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { startGrid } from '#tests/support/grid.ts';

import { servedModel } from './served-model.ts';

const HERE = import.meta.dirname;
const ECHO = ['--input', 'echo-server.py', '--', 'python3', 'echo-server.py', 'echo'];

it('a model server starts in a grid that was imported from an export', async () => {
  const grid = await startGrid();
  onTestFinished(() => grid.end());
  const echo = servedModel(grid, 'echo');
  await echo.serve(HERE, ...ECHO);
  const [data, file] = [path.join(grid.folder, 'data'), path.join(grid.folder, 'grid.export')];
  expect(await grid.corpgrid('db', 'export', file, '--data', data)).toMatchObject({ code: 0 });
  await grid.coordinator.stop();
  await rename(data, `${data}.old`);
  expect(await grid.corpgrid('db', 'import', file, '--data', data)).toMatchObject({ code: 0 });
  await grid.restartCoordinator();
  await grid.startAgent('first');
  expect(await echo.ask('hi')).toBe('echo hi');
});
