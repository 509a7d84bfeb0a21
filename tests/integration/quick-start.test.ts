import { execFile, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import path from 'node:path';
import { promisify } from 'node:util';

import { io } from 'socket.io-client';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';

import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { isOwnGrade } from '#tests/support/sandbox-grade.ts';
import { userFolder } from '#tests/support/user-folder.ts';

import { PYTHON_CLIENT, pythonWith } from '../../scripts/python.ts';
import { wordCount } from './gateway/visitors.ts';

/** One piece of work of each kind on the grid of `npm start`. commands.test.ts has the commands. */

let grid: Grid;
beforeAll(async () => {
  grid = await startGrid({ withAgent: true, more: isOwnGrade ? ['--sandbox', 'own'] : [] });
});
afterAll(() => grid.end());

it('runs a job that is submitted through socket.io', async () => {
  const socket = io(grid.url, { auth: { key: grid.adminKey }, reconnection: false, forceNew: true });
  onTestFinished(() => void socket.disconnect());
  await once(socket, 'connect');
  const ended = new Promise((resolve) => socket.on('jobs:changed', (job) => ['done', 'failed'].includes(job.state) && resolve(job)));
  expect(await socket.emitWithAck('submit', await wordCount(grid.client, ['one two', 'two'], 1))).toMatchObject({ ok: true });
  expect(await ended).toMatchObject({ state: 'done', votes: 2 });
});

it('pulls a generated model, and completes a text with it', async () => {
  const { folder, corpgrid } = await userFolder(grid, {});
  writeTinyLlama(path.join(folder, 'tiny.gguf'));
  const pulled = await corpgrid('models', 'pull', 'tiny.gguf');
  expect(pulled.code, pulled.stderr).toBe(0);
  expect(await grid.client.post('/v1/completions', { model: 'tiny', prompt: 'Hello', max_tokens: 4, temperature: 0 })).toMatchObject({
    choices: [{ text: expect.stringMatching(/./s) }],
    usage: { completion_tokens: 4 },
  });
});

// With a named package, the workers do not get the many others of the tests' Python.
const SQUARES = `import corpgrid
with corpgrid.Executor(pip=["cloudpickle"]) as grid:
    print(list(grid.map(lambda x: x * x, range(5))))`;

it.runIf(spawnSync('micromamba', ['--version']).status === 0)('builds an environment, and runs Python calls in it', async ({ signal }) => {
  const { folder } = await userFolder(grid, { 'squares.py': SQUARES });
  const env = { ...process.env, PYTHONPATH: path.join(PYTHON_CLIENT, 'src'), CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
  const { stdout } = await promisify(execFile)(pythonWith('dev'), ['squares.py'], { cwd: folder, env, signal });
  expect(stdout).toBe('[0, 1, 4, 9, 16]\n');
});
