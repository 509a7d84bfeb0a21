import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFile, chmod, readFile, rename, stat } from 'node:fs/promises';
import path from 'node:path';
import { text } from 'node:stream/consumers';

import { expect, it } from 'vitest';

import { echoUpstream } from '#tests/support/echo-upstream.ts';
import { CORPGRID } from '#tests/support/run-corpgrid.ts';
import { userFolder } from '#tests/support/user-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { startTestGrid } from './grid-under-test.ts';

const ROWS = Array.from({ length: 120 }, (_, n) => `${n};row ${n}`);
const COMMAND = ['batches', 'run', '--model', 'echo', '--csv', 'in.csv', '--prompt', '{Text}', '--table', 'out.csv'];

it('every row gets exactly one answer, although the client, a machine and the coordinator are stopped during the run', async () => {
  const upstream = await echoUpstream((prompt) => Number(/^row (\d+)$/.exec(prompt)?.[1]) >= 70);
  const grid = await startTestGrid();
  const [victim] = await Promise.all(['a', 'b'].map((name) => grid.startAgent(name, { more: ['--upstream', upstream.url] })));
  await waitUntil('both machines offer the model', async () => (await grid.client.models())[0]?.replicas.length === 2);
  const { folder, corpgrid } = await userFolder(grid, { 'in.csv': `id;Text\r\n${ROWS.join('\r\n')}\r\n` });
  const batches = async () => (await grid.client.batches(10)).data;
  const start = () =>
    spawn(process.execPath, [CORPGRID, ...COMMAND], {
      cwd: folder,
      env: { ...process.env, CORPGRID_CREDENTIALS: 'none', CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey },
    });

  const interrupted = start();
  await waitUntil('requests are in flight', () => upstream.held.length > 0);
  interrupted.kill('SIGINT');
  const [stderr, [code]] = await Promise.all([text(interrupted.stderr), once(interrupted, 'exit')]);
  expect([code, stderr]).toEqual([130, expect.stringContaining('repeat this command')]);

  const following = start();
  const exit = once(following, 'exit');
  let printed = '';
  following.stderr.on('data', (chunk: Buffer) => void (printed += chunk.toString()));
  await waitUntil('the client follows the batch', () => printed.includes('of 120 requests answered'));
  await Promise.all([victim.kill(), grid.coordinator.kill()]);
  await grid.restartCoordinator();
  upstream.release();
  expect((await exit)[0], printed).toBe(0);
  const table = (rows: string[]) =>
    `id;Text;answer;error\r\n${rows.map((row) => `${row};${row.split(';')[1].toUpperCase()};\r\n`).join('')}`;
  expect(await readFile(path.join(folder, 'out.csv'), 'utf8')).toBe(table(ROWS));
  expect(await batches()).toMatchObject([{ request_counts: { total: 120, completed: 120, failed: 0 } }]);
  await expect(grid.client.openFile((await batches())[0].input_file_id)).rejects.toMatchObject({ status: 404 });

  // A trial keeps the other answers, and an empty row fails the command.
  await chmod(path.join(folder, 'out.csv'), 0o600);
  expect(await corpgrid(...COMMAND, '--limit', '2')).toMatchObject({ code: 0 });
  expect((await stat(path.join(folder, 'out.csv'))).mode & 0o777).toBe(0o600);
  await appendFile(path.join(folder, 'in.csv'), '120;new\r\n121;\r\n');
  const again = await corpgrid(...COMMAND, '--json');
  expect(again).toMatchObject({ code: 1, stderr: expect.stringContaining('line 123: there is no text') });
  expect(JSON.parse(again.stdout)).toMatchObject({ rows: 122, reused: 120, sent: 1, failed: 1 });
  for (const name of ['in.csv', './in.csv']) expect(await corpgrid(...COMMAND, '--table', name)).toMatchObject({ code: 2 });

  // A corrected table is never replaced.
  await appendFile(path.join(folder, 'out.csv'), 'my note\r\n');
  expect(await corpgrid(...COMMAND)).toMatchObject({ code: 2, stderr: expect.stringContaining('out.csv has changed') });
  await rename(path.join(folder, 'out.csv'), path.join(folder, 'corrected.csv'));
  expect(JSON.parse((await corpgrid(...COMMAND, '--json')).stdout)).toMatchObject({ reused: 121, sent: 0 });

  await grid.client.configureModel('echo', { system: 'Be brief.' });
  expect(JSON.parse((await corpgrid(...COMMAND, '--limit', '2', '--json')).stdout)).toMatchObject({ reused: 0, sent: 2 });
});

it('a model that is changed during a run gives no mixed table', async () => {
  const upstream = await echoUpstream((prompt) => prompt === 'late');
  const grid = await startTestGrid();
  await grid.startAgent('a', { more: ['--upstream', upstream.url] });
  await waitUntil('the model is offered', async () => (await grid.client.models()).length > 0);
  const { corpgrid } = await userFolder(grid, { 'in.csv': 'id,Text\n1,early\n2,late\n' });
  const run = corpgrid(...COMMAND);
  await waitUntil('one row is answered', async () => (await grid.client.batches(1)).data[0]?.request_counts.completed === 1);
  await grid.client.configureModel('echo', { system: 'Be brief.' });
  upstream.release();
  expect(await run).toMatchObject({ code: 1, stderr: expect.stringContaining('line 3: the model or its settings were changed') });
  expect(JSON.parse((await corpgrid(...COMMAND, '--json')).stdout)).toMatchObject({ reused: 0, sent: 2, failed: 0 });
});

it('an answer under earlier settings does not get the fingerprint of the later ones', async () => {
  const upstream = await echoUpstream((prompt) => prompt === 'late');
  const grid = await startTestGrid();
  await grid.startAgent('a', { more: ['--upstream', upstream.url] });
  await waitUntil('the model is offered', async () => (await grid.client.models()).length > 0);
  const { corpgrid } = await userFolder(grid, { 'in.csv': 'id,Text\n1,late\n' });
  await grid.client.configureModel('echo', { system: 'Be brief.' });
  await corpgrid(...COMMAND, '--no-wait');
  await waitUntil('the request is in flight', () => upstream.held.length > 0);
  await grid.client.configureModel('echo', { system: 'Be exact.' });
  upstream.release();
  await waitUntil('the batch has ended', async () => (await grid.client.batches(1)).data[0]?.status === 'completed');
  const [{ output_file_id: file }] = (await grid.client.batches(1)).data;
  const { response } = await (await grid.client.openFile(file)).json();
  expect(response.model_fingerprint).not.toBe((await grid.client.callableModel('echo')).fingerprint);
});

it('the table of a job is replaced only until it has been edited', async () => {
  const grid = await startTestGrid();
  await grid.startAgent('a');
  const { folder, corpgrid } = await userFolder(grid, { 'in.csv': 'id,Text\n1,a\n' });
  const run = () => corpgrid('run', '--csv', 'in.csv', '--table', 'out.csv', '--', 'echo', '{Text}');
  expect([await run(), await run()]).toMatchObject([{ code: 0 }, { code: 0 }]);
  await appendFile(path.join(folder, 'out.csv'), 'my note\r\n');
  expect(await run()).toMatchObject({ code: 2, stderr: expect.stringContaining('out.csv has changed') });
});
