import { spawn } from 'node:child_process';
import { rename } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { freePort } from '#agent/inference/llama-server/free-port.ts';
import { startGrid } from '#tests/support/grid.ts';
import { installRelease } from '#tests/support/release.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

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

it.for(['agent', 'coordinator'])('with the %s of version 0.3.0, an upstream answers and a model server is refused', async (older) => {
  const port = String(await freePort());
  const env = { ...process.env, HOME: await temporaryFolder('upstream') };
  const server = spawn('python3', ['echo-server.py', 'upstream', port], { cwd: HERE, env, stdio: 'ignore' });
  onTestFinished(() => void server.kill());
  const upstream = `http://127.0.0.1:${port}/v1`;
  await expect.poll(async () => (await fetch(`${upstream}/models`)).ok).toBe(true);
  const program = installRelease('87641a5f');
  const grid = await startGrid(older === 'coordinator' ? { program } : {});
  onTestFinished(() => grid.end());
  await grid.startAgent('first', { more: ['--upstream', upstream], ...(older === 'agent' && { program }) });
  await expect.poll(() => grid.client.get('/v1/models')).toMatchObject({ data: [{ id: 'inner' }] });
  expect(await servedModel(grid, 'inner').ask('hi')).toBe('upstream hi');

  const echo = servedModel(grid, 'echo');
  const reply = echo.serve(HERE, ...ECHO).then(() => echo.ask('hi'));
  await expect(reply).rejects.toThrow(older === 'agent' ? /no connected machine can run its server/ : /too old/);
});
