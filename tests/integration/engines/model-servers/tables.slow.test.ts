import { chmod, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { startGrid } from '#tests/support/grid.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { userFolder } from '#tests/support/user-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { servedModel } from './served-model.ts';

const COMMAND = ['batches', 'run', '--model', 'echo', '--csv', 'in.csv', '--prompt', '{Text}', '--table', 'out.csv', '--json'];

it('a table keeps its answers until the server may answer otherwise', async () => {
  const grid = await startGrid();
  onTestFinished(() => grid.end());
  await grid.startAgent('first', { slots: 2 });
  const echo = servedModel(grid, 'echo');
  const serve = (word: string, ...options: string[]) =>
    echo.serve(import.meta.dirname, ...options, '--input', 'echo-server.py', '--', 'python3', 'echo-server.py', word);
  const { corpgrid } = await userFolder(grid, { 'in.csv': 'id,Text\n1,a\n2,b\n' });
  const run = async (...more: string[]): Promise<unknown> => JSON.parse((await corpgrid(...COMMAND, ...more)).stdout);

  await serve('one');
  expect(await run()).toMatchObject({ sent: 2, failed: 0 });
  const model = await grid.client.callableModel('echo');
  await serve('one', '--idle-timeout', '1s', '--memory', '300M');
  expect(await grid.client.callableModel('echo')).toEqual({ ...model, created: expect.any(Number) });
  expect(await echo.report()).toMatchObject({ isNew: true });
  // Without an image, the server may load any weights of its machine.
  expect(await corpgrid(...COMMAND)).toMatchObject({ code: 1, stderr: expect.stringContaining('cannot tell whether echo') });
  expect(await run('--same-weights')).toMatchObject({ reused: 2, sent: 0 });
  await serve('two');
  expect(await run()).toMatchObject({ reused: 0, sent: 2, failed: 0 });
});

it.each([
  ['the same files gives its table', false],
  ['other files of the same size gives no mixed table', true],
])('a server that restarts during a run with %s', async (_what, isReplaced) => {
  const grid = await startGrid();
  onTestFinished(() => grid.end());
  const shared = await temporaryFolder('weights');
  await chmod(shared, 0o755);
  await writeFile(path.join(shared, 'weights'), 'one');
  await grid.startAgent('first', { slots: 2, more: ['--share', `models=${shared}`] });
  const echo = servedModel(grid, 'echo');
  const command = ['sh', '-c', 'exec python3 echo-server.py "$(cat /data/models/weights)"'];
  await echo.serve(import.meta.dirname, '--mount', 'models', '--input', 'echo-server.py', '--', ...command);
  const { corpgrid } = await userFolder(grid, { 'in.csv': 'id,Text\n1,a\n2,hold\n' });
  const run = corpgrid(...COMMAND);
  await waitUntil('one row is answered', async () => (await grid.client.batches(1)).data[0]?.request_counts.completed === 1, 60_000);
  if (isReplaced) await writeFile(path.join(shared, 'weights'), 'two');
  await expect(echo.ask('die')).resolves.toBe(isReplaced ? 'two die' : 'one die');
  await echo.exec('touch ~/go');
  expect(await run).toMatchObject(isReplaced ? { code: 1, stderr: expect.stringContaining('may have other weights') } : { code: 0 });
  expect(JSON.parse((await corpgrid(...COMMAND, '--mixed-weights')).stdout)).toMatchObject({ reused: 2, failed: 0 });
});

it.each([false, true])('a server that moves to another machine with the same folder (files replaced: %s)', async (isReplaced) => {
  const grid = await startGrid();
  onTestFinished(() => grid.end());
  const shared = await temporaryFolder('weights');
  await chmod(shared, 0o755);
  await writeFile(path.join(shared, 'weights'), 'one');
  const options = { slots: 2, more: ['--share', `models=${shared}`] };
  const first = await grid.startAgent('first', options);
  const command = ['sh', '-c', 'exec python3 echo-server.py "$(cat /data/models/weights)"'];
  await servedModel(grid, 'echo').serve(import.meta.dirname, '--mount', 'models', '--input', 'echo-server.py', '--', ...command);
  const { corpgrid } = await userFolder(grid, { 'in.csv': 'id,Text\n1,a\n2,b\n' });
  expect(await corpgrid(...COMMAND, '--limit', '1')).toMatchObject({ code: 0 });
  if (isReplaced) await writeFile(path.join(shared, 'weights'), 'two');
  await first.stop();
  await grid.startAgent('second', options);
  const refusal = { code: 1, stderr: expect.stringContaining('servers on first and second') };
  expect(await corpgrid(...COMMAND, '--same-weights', '--all-servers')).toMatchObject(isReplaced ? refusal : { code: 0 });
});

it.each([
  ['one', 0],
  ['two', 1],
])('a table of two machines whose own files contain "one" and "%s" exits with %d', async (other, code) => {
  const grid = await startGrid();
  onTestFinished(() => grid.end());
  async function startWith(name: string, weights: string) {
    const own = await temporaryFolder('weights');
    await chmod(own, 0o755);
    await writeFile(path.join(own, 'weights'), weights);
    return grid.startAgent(name, { slots: 2, more: ['--share', `models=${own}`] });
  }
  const first = await startWith('first', 'one');
  const command = ['sh', '-c', 'exec python3 echo-server.py "$(cat /data/models/weights)"'];
  await servedModel(grid, 'echo').serve(import.meta.dirname, '--mount', 'models', '--input', 'echo-server.py', '--', ...command);
  const { corpgrid, folder } = await userFolder(grid, { 'in.csv': 'id,Text\n1,a\n2,b\n' });
  expect(await corpgrid(...COMMAND, '--limit', '1')).toMatchObject({ code: 0 });
  await first.stop();
  await startWith('second', other);
  const stderr = expect.stringContaining(code === 0 ? '2 of 2 rows' : 'differ in the contents');
  expect(await corpgrid(...COMMAND, '--same-weights', '--all-servers')).toMatchObject({ code, stderr });
  // The server shows no path, so by default the second machine answers all rows.
  expect(await corpgrid(...COMMAND, '--same-weights')).toMatchObject({ code: 0 });
  expect(await readFile(path.join(folder, 'out.csv'), 'utf8')).toContain(`1,a,${other} a,\n2,b,${other} b,`);
});
