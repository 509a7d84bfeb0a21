import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFile, chmod, readdir, readFile, rename, stat } from 'node:fs/promises';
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

async function hasLostInput({ client }: Awaited<ReturnType<typeof startTestGrid>>): Promise<boolean> {
  const [{ input_file_id: file }] = (await client.batches(1)).data;
  return client.openFile(file).then(
    (response) => response.text().then(() => false),
    (error: { status?: number }) => error.status === 404,
  );
}

it('every row gets exactly one answer, although the client, a machine and the coordinator are stopped during the run', async () => {
  const command = [...COMMAND, '--all-servers'];
  const upstream = await echoUpstream((prompt) => Number(/^row (\d+)$/.exec(prompt)?.[1]) >= 70);
  const grid = await startTestGrid();
  const [victim] = await Promise.all(['a', 'b'].map((name) => grid.startAgent(name, { more: ['--upstream', upstream.url] })));
  await waitUntil('both machines offer the model', async () => (await grid.client.models())[0]?.replicas.length === 2);
  const { folder, corpgrid } = await userFolder(grid, { 'in.csv': `id;Text\r\n${ROWS.join('\r\n')}\r\n` });
  const batches = async () => (await grid.client.batches(10)).data;
  const start = (...more: string[]) =>
    spawn(process.execPath, [CORPGRID, ...command, ...more], {
      cwd: folder,
      env: { ...process.env, CORPGRID_CREDENTIALS: 'none', CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey },
    });

  const interrupted = start();
  await waitUntil('requests are in flight', () => upstream.held.length > 0);
  interrupted.kill('SIGINT');
  const [stderr, [code]] = await Promise.all([text(interrupted.stderr), once(interrupted, 'exit')]);
  expect([code, stderr]).toEqual([130, expect.stringContaining('repeat this command with --same-weights to')]);

  const following = start('--same-weights');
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
  await waitUntil('the rows are deleted', () => hasLostInput(grid));

  // A trial keeps the other answers, and an empty row fails the command.
  await chmod(path.join(folder, 'out.csv'), 0o600);
  expect(await corpgrid(...command, '--limit', '2', '--same-weights')).toMatchObject({ code: 0 });
  for (const name of ['out.csv', 'out.csv.answers']) expect((await stat(path.join(folder, name))).mode & 0o777).toBe(0o600);
  expect(await readFile(path.join(folder, 'replaced-table/out.csv'), 'utf8')).toContain('\n119;');
  await appendFile(path.join(folder, 'in.csv'), '120;new\r\n121;\r\n');
  const again = await corpgrid(...command, '--json', '--same-weights');
  expect(again).toMatchObject({ code: 1, stderr: expect.stringMatching(/line 123: there is no text[^]*repeat this command\n/) });
  expect(JSON.parse(again.stdout)).toMatchObject({ rows: 122, reused: 120, sent: 1, failed: 1 });
  for (const name of ['in.csv', './in.csv']) expect(await corpgrid(...command, '--table', name)).toMatchObject({ code: 2 });

  // A corrected table moves aside.
  await appendFile(path.join(folder, 'out.csv'), 'my note\r\n');
  const { edited, ...counts } = JSON.parse((await corpgrid(...command, '--json', '--same-weights')).stdout);
  expect(counts).toMatchObject({ reused: 121, sent: 0 });
  expect(await readFile(path.join(edited.folder, 'out.csv'), 'utf8')).toContain('my note');
  expect((await readdir(folder)).filter((name) => name.startsWith('replaced'))).toEqual(['replaced-table', 'replaced-table-2']);

  await grid.client.configureModel('echo', { system: 'Be brief.' });
  expect(JSON.parse((await corpgrid(...command, '--limit', '2', '--json')).stdout)).toMatchObject({ reused: 0, sent: 2 });
});

it('a table keeps what is private or excluded, and another question does not cost the first', async () => {
  const upstream = await echoUpstream(() => false);
  const grid = await startTestGrid();
  await grid.startAgent('a', { more: ['--upstream', upstream.url] });
  await waitUntil('the model is offered', async () => (await grid.client.models()).length > 0);
  const { corpgrid, folder } = await userFolder(grid, { 'in.csv': 'id,Text\n1,a\n', 'a.txt': 'a', 'b [1].txt': 'b', 'c.txt': 'c' });
  await chmod(path.join(folder, 'in.csv'), 0o600);
  for (const ask of ['team=Team?', 'urgent=Urgent?']) expect(await corpgrid(...COMMAND, '--ask', ask)).toMatchObject({ code: 0 });
  expect(await readFile(path.join(folder, 'replaced-table/out.csv'), 'utf8')).toContain('id,Text,team,');
  for (const name of ['out.csv', 'out.csv.answers']) expect((await stat(path.join(folder, name))).mode & 0o777).toBe(0o600);

  const { folder: outer } = await userFolder(grid, { 'd.txt': 'd' });
  const excluded = ['b [1].txt', path.join(folder, 'c.txt'), path.join(outer, 'd.txt')].flatMap((file) => ['--exclude', file]);
  const { stdout } = await corpgrid('batches', 'run', '--model', 'echo', '--each', '*.txt', '--each', `${outer}/*.txt`, ...excluded);
  expect(stdout).toBe('file,answer,error\r\na.txt,A,\r\n');
});

it('a table survives a slower run, and a folder’s private files stay private', async () => {
  const upstream = await echoUpstream((prompt) => prompt.endsWith('Slow?'));
  const grid = await startTestGrid();
  await grid.startAgent('a', { more: ['--upstream', upstream.url] });
  await waitUntil('the model is offered', async () => (await grid.client.models()).length > 0);
  const { corpgrid, folder } = await userFolder(grid, { 'in.csv': 'id,Text\n1,a\n', 'docs/a.txt': 'a', 'docs/private/s.txt': 's' });
  const slow = corpgrid(...COMMAND, '--ask', 'slow=Slow?');
  await waitUntil('the request is in flight', () => upstream.held.length > 0);
  expect(await corpgrid(...COMMAND, '--ask', 'fast=Fast?')).toMatchObject({ code: 0 });
  upstream.release();
  expect(await slow).toMatchObject({ code: 0 });
  for (const name of ['out.csv', 'out.csv.answers'])
    expect(await readFile(path.join(folder, 'replaced-table', name), 'utf8')).toContain('FAST?');

  const run = (...more: string[]) => corpgrid('batches', 'run', '--model', 'echo', '--each', 'docs', '--table', 'docs.csv', ...more);
  await chmod(path.join(folder, 'docs/private/s.txt'), 0o600);
  expect(await run('--exclude', 'private/*')).toMatchObject({ code: 0, stderr: expect.stringContaining('1 of 1 row') });
  expect(await run('--same-weights')).toMatchObject({ code: 0, stderr: expect.not.stringContaining('moved') });
  for (const name of ['docs.csv', 'docs.csv.answers']) expect((await stat(path.join(folder, name))).mode & 0o777).toBe(0o600);
});

it('the fingerprint follows the length of truncated texts, and an answer has the weights that its upstream reports', async () => {
  const upstream = await echoUpstream(() => false);
  const grid = await startTestGrid();
  Object.assign(upstream.card, { meta: { n_params: 1, size: 1 } });
  await grid.startAgent('a', { more: ['--upstream', upstream.url] });
  await waitUntil('the model is offered', async () => (await grid.client.models()).length > 0);
  const fingerprint = async () => (await grid.client.callableModel('echo').catch(() => undefined))?.fingerprint;
  await grid.client.configureModel('echo', { truncate: true });
  const before = await fingerprint();
  Object.assign(upstream.card, { max_model_len: 8_192 });
  await waitUntil('the fingerprint has changed', async () => ((await fingerprint()) ?? before) !== before);

  const { corpgrid } = await userFolder(grid, { 'in.csv': 'id,Text\n1,text\n' });
  async function reported(): Promise<unknown> {
    await corpgrid(...COMMAND, '--ask-again');
    const file = (await grid.client.batches(1)).data[0]?.output_file_id;
    return file && JSON.parse(await (await grid.client.openFile(file)).text()).response.model_weights;
  }
  const [settled, first] = [await fingerprint(), await reported()];
  expect(first).toEqual(expect.any(String));
  Object.assign(upstream.card, { meta: { n_params: 70, size: 70 } });
  await waitUntil('an answer has the new weights', async () => ((await reported()) ?? first) !== first);
  expect(await fingerprint()).toBe(settled);
});

it('the user decides about an upstream’s earlier answers, and another agent fails no run', async () => {
  const upstream = await echoUpstream((prompt) => prompt === 'late');
  const grid = await startTestGrid();
  const agent = await grid.startAgent('a', { more: ['--upstream', upstream.url] });
  await waitUntil('the model is offered', async () => (await grid.client.models()).length > 0);
  const { corpgrid, folder } = await userFolder(grid, { 'in.csv': 'id,Text\n1,early\n2,late\n' });
  const run = async (...more: string[]): Promise<unknown> => JSON.parse((await corpgrid(...COMMAND, '--json', ...more)).stdout);
  const first = corpgrid(...COMMAND);
  await waitUntil('one row is answered', async () => (await grid.client.batches(1)).data[0]?.request_counts.completed === 1);
  await grid.startAgent('b', { more: ['--upstream', upstream.url] });
  await waitUntil('both machines offer the model', async () => (await grid.client.models())[0]?.replicas.length === 2);
  await agent.kill();
  upstream.release();
  expect(await first).toMatchObject({ code: 0 });
  expect(await run('--same-weights')).toMatchObject({ reused: 2, sent: 0, failed: 0 });
  const refusal = /cannot tell whether echo[^]*--same-weights.*2 answers.*--ask-again/;
  expect(await corpgrid(...COMMAND)).toMatchObject({ code: 1, stderr: expect.stringMatching(refusal) });

  const { stdout } = await corpgrid(...COMMAND, '--ask-again', '--no-wait');
  expect(stdout).toContain('repeat this command with --same-weights instead of --ask-again');
  await waitUntil('the batch has ended', () => hasLostInput(grid));
  expect(await run('--same-weights')).toMatchObject({ reused: 2, sent: 0, failed: 0 });

  const batches = async () => (await grid.client.batches(10)).data.length;
  for (const [reply, count] of [
    ['y', 3],
    ['n', 4],
  ] as const) {
    const env = { ...process.env, CORPGRID_CREDENTIALS: 'none', CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
    const command = [process.execPath, CORPGRID, ...COMMAND].map((word) => `'${word}'`).join(' ');
    const terminal = spawn('script', ['-qefc', command, '/dev/null'], { cwd: folder, env });
    const exit = once(terminal, 'exit');
    let printed = '';
    terminal.stdout.on('data', (chunk: Buffer) => void (printed += chunk.toString()));
    await waitUntil('the command asks', () => printed.includes('Keep its 2 answers?'));
    terminal.stdin.write('\n');
    await waitUntil('the command asks again', () => printed.split('[y/n]').length > 2);
    terminal.stdin.write(`${reply}\n`);
    expect([(await exit)[0], await batches()], printed).toEqual([0, count]);
  }
});

it('answers that a colleague has discarded for another destination do not come back', async () => {
  const upstream = await echoUpstream(() => false);
  const grid = await startTestGrid();
  await grid.startAgent('a', { more: ['--upstream', upstream.url] });
  await waitUntil('the model is offered', async () => (await grid.client.models()).length > 0);
  const { corpgrid } = await userFolder(grid, { 'in.csv': 'id,Text\n1,a\n2,b\n' });
  const { key } = await grid.client.createKey({ name: 'colleague', role: 'inference' });
  const run = async (...more: string[]): Promise<unknown> =>
    JSON.parse((await corpgrid(...COMMAND, '--json', '--key', key, ...more)).stdout);
  expect(await run()).toMatchObject({ sent: 2 });
  expect(await corpgrid(...COMMAND.slice(0, -2), '--ask-again', '--limit', '1')).toMatchObject({ code: 0 });
  expect(await run('--same-weights')).toMatchObject({ reused: 1, sent: 1, failed: 0 });
  expect(await run('--same-weights')).toMatchObject({ reused: 2, sent: 0, failed: 0 });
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

it.each(['model', 'system_fingerprint'])('an upstream whose answers change their %s gives no mixed table', async (field) => {
  const upstream = await echoUpstream((prompt) => prompt === 'late');
  const grid = await startTestGrid();
  await grid.startAgent('a', { more: ['--upstream', upstream.url] });
  await waitUntil('the model is offered', async () => (await grid.client.models()).length > 0);
  const { corpgrid } = await userFolder(grid, { 'in.csv': 'id,Text\n1,early\n2,late\n' });
  Object.assign(upstream.names, { [field]: 'one' });
  const run = corpgrid(...COMMAND);
  await waitUntil('one row is answered', async () => (await grid.client.batches(1)).data[0]?.request_counts.completed === 1);
  Object.assign(upstream.names, { [field]: 'two' });
  upstream.release();
  expect(await run).toMatchObject({ code: 1, stderr: expect.stringContaining('may have other weights') });
  expect(await corpgrid(...COMMAND, '--mixed-weights')).toMatchObject({ code: 0 });
});

it('an upstream that shows another file in a later run gives no mixed table with --same-weights', async () => {
  const upstream = await echoUpstream(() => false);
  Object.assign(upstream.card, { owned_by: 'vllm', root: '/v1/echo' });
  const grid = await startTestGrid();
  await grid.startAgent('a', { more: ['--upstream', upstream.url] });
  await waitUntil('the model is offered', async () => (await grid.client.models()).length > 0);
  const { corpgrid } = await userFolder(grid, { 'in.csv': 'id,Text\n1,early\n2,late\n' });
  expect(await corpgrid(...COMMAND, '--limit', '1')).toMatchObject({ code: 0 });
  Object.assign(upstream.card, { root: '/v2/echo' });
  expect(await corpgrid(...COMMAND, '--same-weights')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('on a has loaded other files'),
  });
  expect(await corpgrid(...COMMAND, '--ask-again')).toMatchObject({ code: 0 });
  expect(await corpgrid(...COMMAND, '--same-weights')).toMatchObject({ code: 0 });
});

it.each([
  [{ model: 'echo-1' }, { model: 'echo-2' }, 1],
  [{ system_fingerprint: 'fp_1' }, { system_fingerprint: 'fp_2' }, 1],
  [{ model: '/a/m.gguf', system_fingerprint: 'b1-abc' }, { model: '/b/m.gguf', system_fingerprint: 'b2-def' }, 0],
])('a table of two machines that answer with %j and %j exits with %d', async (one, other, code) => {
  const [first, second] = [await echoUpstream((prompt) => prompt === 'late'), await echoUpstream(() => false)];
  Object.assign(first.names, one);
  Object.assign(second.names, other);
  const grid = await startTestGrid();
  const agent = await grid.startAgent('a', { more: ['--upstream', first.url] });
  await waitUntil('the model is offered', async () => (await grid.client.models()).length > 0);
  const { corpgrid } = await userFolder(grid, { 'in.csv': 'id,Text\n1,early\n2,late\n' });
  const run = corpgrid(...COMMAND, '--all-servers');
  await waitUntil('one row is answered', async () => (await grid.client.batches(1)).data[0]?.request_counts.completed === 1);
  await grid.startAgent('b', { more: ['--upstream', second.url] });
  await waitUntil('both machines offer the model', async () => (await grid.client.models())[0]?.replicas.length === 2);
  await agent.kill();
  expect(await run).toMatchObject({
    code,
    stderr: expect.stringMatching(code === 0 ? /2 of 2 rows/ : /: [ab] has the .*, and [ab] has the /),
  });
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
  // Answers are ordered across coordinators, so this is the wall clock.
  expect(response.answered_at).toBeGreaterThan(Date.UTC(2020));
  expect(response.model_fingerprint).not.toBe((await grid.client.callableModel('echo')).fingerprint);
});

it('a folder gives the same rows in each run, and --no-wait leaves none of them on the grid', async () => {
  const upstream = await echoUpstream(() => false);
  const grid = await startTestGrid();
  await grid.startAgent('a', { more: ['--upstream', upstream.url] });
  await waitUntil('the model is offered', async () => (await grid.client.models()).length > 0);
  const files = { 'docs/a.txt': 'a', 'docs/more/b.txt': 'b', 'docs/desktop.ini': 'x', 'docs/.DS_Store': 'x', 'docs/.draft.txt': 'x' };
  const { folder, corpgrid } = await userFolder(grid, files);
  const run = (...more: string[]) => corpgrid('batches', 'run', '--model', 'echo', '--each', 'docs', ...more);
  expect(await run('--table', 'docs/first.csv', '--no-wait')).toMatchObject({ code: 0 });
  await waitUntil('the rows are deleted', () => hasLostInput(grid));
  expect(await run('--table', 'docs/first.csv', '--same-weights')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('.draft.txt: the file is hidden'),
  });
  const second = await run('--table', 'docs/second.csv', '--exclude', '.draft.txt', '--same-weights');
  expect(second).toMatchObject({
    code: 0,
    stderr: '2 of 2 rows answered in docs/second.csv (2 answers reused)\n',
  });
  expect(await readFile(path.join(folder, 'docs/second.csv'), 'utf8')).toBe('file,answer,error\r\ndocs/a.txt,A,\r\ndocs/more/b.txt,B,\r\n');
});

it('an edited table of a job moves aside, also if it was renamed or its hash is lost', async () => {
  const grid = await startTestGrid();
  await grid.startAgent('a');
  const { folder, corpgrid } = await userFolder(grid, { 'in.csv': 'id,Text\n1,a\n' });
  const at = (name: string): string => path.join(folder, name);
  const run = (table: string) => corpgrid('run', '--csv', 'in.csv', '--table', table, '--', 'echo', '{Text}');
  expect([await run('out.csv'), await run('out.csv'), await run('in.csv')]).toMatchObject([{ code: 0 }, { code: 0 }, { code: 2 }]);
  expect(await readdir(folder)).not.toContain('replaced-table');
  // The cache has no hash for the second name.
  for (const [name, aside] of [
    ['out.csv', 'replaced-table'],
    ['renamed.csv', 'replaced-table-2'],
  ]) {
    await appendFile(at('out.csv'), `a note in ${name}\r\n`);
    await rename(at('out.csv'), at(name));
    const edited = await readFile(at(name), 'utf8');
    expect(await run(name)).toMatchObject({ code: 0, stderr: expect.stringContaining(`${aside}, to make room`) });
    expect(await readFile(at(`${aside}/${name}`), 'utf8')).toBe(edited);
    expect(await readFile(at(name), 'utf8')).not.toContain('a note');
  }
});
