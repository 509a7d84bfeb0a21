import { execFileSync, spawn } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import path from 'node:path';

import { afterAll, beforeAll, expect, it } from 'vitest';

import { createGridClient } from '#sdk/client/grid-client.ts';
import { connect } from '#sdk/index.ts';
import { type Desktop, startDesktop } from '#tests/support/desktop.ts';
import { runInside } from '#tests/support/entered-jobs.ts';
import type { TreeFiles } from '#tests/support/environments.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { CORPGRID, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { startSession } from '#tests/support/running-session.ts';

import { endWithoutLeak } from './grid-under-test.ts';

const WAITS = 'echo started; exec sleep 9999';
/** So many inputs are an overlay. */
const MANY = Object.fromEntries(Array.from({ length: 300 }, (_, n) => [`in/${n}`, 'input']));
let grid: Grid;
let desk: Desktop;

interface Place {
  readonly cwd?: string;
  readonly key?: string;
  readonly flags?: readonly string[];
}

const start = (script: string, files: TreeFiles = {}, { flags = ['--continue'], ...place }: Place = {}) =>
  startSession(grid, ['run', '--publish', '0:8000', ...flags, '--', 'sh', '-ec', script], files, place);
const read = ({ cwd }: { cwd: string }, name: string) => readFileSync(path.join(cwd, name), 'utf8');
const jobOf = async ({ id }: { id: string }) => (await connect({ url: grid.url, key: grid.adminKey })).jobs.get(id);

async function day(...args: Parameters<typeof start>) {
  const session = await start(...args);
  await session.exits(0);
  return session;
}

async function person(name: string) {
  const { key } = (await grid.client.post('/api/keys', { name, tenant: 'lab', role: 'submitter' })) as { key: string };
  return { key, client: createGridClient({ url: grid.url, key }) };
}

beforeAll(async () => {
  grid = await startGrid();
  await grid.client.setTenant('lab', {});
  desk = await startDesktop(grid, 'desk');
});
afterAll(() => endWithoutLeak(grid));

it.each([
  ['copied', {}],
  ['an overlay', MANY],
])('continues edits, renames, deletions and links beside local edits, with inputs that are %s', async (_, more) => {
  const files = { ...more, notes: 'start\n', 'old/a': 'a\n', 'both.txt': 'v0\n', local: 'v0\n' };
  const { cwd } = await day('echo monday >> notes; mv old new; echo session > both.txt; ln -s /bin/sh shell; mkdir empty', files);
  const script =
    'test ! -e old; test -d empty; ./shell -c "cat notes new/a both.txt both.session.txt local"; rm shell; echo tuesday >> notes';
  const second = await day(script, { 'both.txt': 'mine\n', local: 'v1\n' }, { cwd });
  expect(second.output()).toContain('start\nmonday\na\nmine\nsession\nv1\n');
  expect(second.output()).toContain('both.txt changed both locally and in the session');
  expect(await second.cli('results', second.id, '--apply')).toMatch(/changed notes.*deleted old\//s);
  expect([read(second, 'notes'), read(second, 'both.txt'), existsSync(`${cwd}/old`)]).toEqual([
    'start\nmonday\ntuesday\n',
    'mine\n',
    false,
  ]);

  rmSync(`${cwd}/both.session.txt`);
  const third = await day('cat notes; echo *.*', { notes: 'rewritten\n' }, { cwd });
  expect(third.output()).toContain('rewritten\nboth.txt\n');
  expect(third.output()).not.toContain('warning');
});

it('starts fresh without --continue, says so, and keeps the earlier files on the disk', async () => {
  const first = await day('echo weights > model; echo token > ~/token', {}, { flags: [] });
  const second = await day('test ! -e model; echo other > model', {}, { cwd: first.cwd, flags: [] });
  expect(second.output()).toContain('without --continue');
  expect(second.result(`session-${first.id.slice(0, 8)}/model`)).toBe('weights\n');
  const third = await day('grep other model; test ! -e ~/token; rm model; touch empty', {}, { cwd: first.cwd });
  expect(third.output()).not.toContain('warning');
  const applyIn = (cwd: string) =>
    runCorpgrid(['results', third.id, '--apply'], { CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey }, cwd);
  expect((await applyIn(grid.folder)).stderr).toContain('is not the project');
  expect((await applyIn(`${third.cwd}/results`)).stdout).toMatch(/^added   empty\napplied 1 change/);
  expect(read(third, 'empty')).toBe('');
});

it('asks on a terminal whether to continue, and whether to apply hidden files', async () => {
  const { cwd, id } = await day('echo monday > .notes');
  const env = { ...process.env, CORPGRID_CREDENTIALS: 'none', CORPGRID_URL: grid.url, CORPGRID_KEY: grid.adminKey };
  async function answering(answer: string, words: string): Promise<string> {
    const terminal = spawn('script', ['-qefc', `'${process.execPath}' '${CORPGRID}' ${words}`, '/dev/null'], { cwd, env });
    let output = '';
    for await (const text of terminal.stdout.setEncoding('utf8')) {
      output += text;
      if (/\[y\/n\]/i.test(text)) terminal.stdin.write(`${answer}\n`);
    }
    return output;
  }
  expect(await answering('', 'run --publish 0:8000 -- cat .notes')).toMatch(/Continue the work.*monday/s);
  expect(await answering('', `results ${id} --apply`)).toContain('applied 0 changes');
  expect(await answering('y', `results ${id} --apply`)).toContain('added   .notes');
});

it('keeps a home folder for its owner alone', async () => {
  const ann = await person('ann');
  const bob = await person('bob');
  await grid.client.setTenant('lab', { shareWork: true });
  const first = await start(`printf %s hf_ secret > ~/token; ln -s /etc ~/etc; echo shared > work; ${WAITS}`, {}, ann);
  const { id, cwd } = first;
  await first.says(/^started/m);
  expect(await first.cli('run', '--publish', '0:1', '--continue', '--', 'true')).toContain('has not ended');
  expect(await first.cli('exec', id, '--', 'sh', '-c', 'cat ~/token')).toContain('hf_secret');
  const forbidden = { code: 'FORBIDDEN' };
  await expect(bob.client.startExec(id, { command: ['true'] })).rejects.toMatchObject(forbidden);
  await expect(bob.client.logs(id, {})).rejects.toMatchObject(forbidden);
  await expect(bob.client.jobUpdate(id, { logs: 'all' })).rejects.toMatchObject(forbidden);
  expect((await grid.client.logs(id, {})).entries).not.toEqual([]);
  first.interrupt();
  await first.exits(0);
  await expect(bob.client.retry(id)).rejects.toMatchObject(forbidden);
  expect(await bob.client.sessionChanges(id)).toMatchObject({ changes: [{ path: 'work' }], parts: [{ size: 7 }] });
  const own = await day('test ! -e ~/token; test ! -e work', {}, { ...bob, cwd });
  expect(await own.cli('results', id, '--wait')).toContain('1 output file');

  const second = await start('cat ~/token >&2; exit 1', {}, { ...ann, cwd });
  await second.exits(1);
  expect(second.output()).toContain('hf_secret');
  const seen = [await bob.client.job(second.id), await bob.client.shard(second.id, 0), await bob.client.table(second.id, 1)];
  expect(JSON.stringify(seen)).not.toContain('hf_secret');
  const retried = await grid.client.retry(second.id);
  expect(retried.submittedBy).toBe('ann');
  await (await jobOf(retried)).wait();
  expect(() => execFileSync('grep', ['-rq', 'hf_secret', cwd])).toThrow('Command failed');
});

it('retries a failed session with its work and the present files', async () => {
  const session = await start('echo run >> log; rm -f gone; echo run >> notes; sh step', { step: 'exit 1', gone: '' });
  await session.exits(1);
  await session.cli('results', session.id, '--apply');
  execFileSync('sh', ['-c', 'echo true > step; echo edited > notes'], { cwd: session.cwd });
  expect(await session.cli('retry', session.id, '--failed', '--update', '--out', 'again')).toContain('continuing the work');
  expect(read(session, 'again/log')).toBe('run\nrun\n');
  expect(readdirSync(`${session.cwd}/again`)).not.toContain('notes.session');
});

it('saves only what --output and --max-output allow', async () => {
  const flags = ['--output', '*.txt', '--max-output', '1M'];
  const session = await start('echo a > a.txt; echo b > b.bin; head -c 2M /dev/zero > large.txt', {}, { flags });
  await session.exits(1);
  expect(session.output()).toContain('"large.txt" is not saved');
  expect((await grid.client.sessionChanges(session.id)).changes).toMatchObject([{ path: 'a.txt' }]);
});

it('continues with a large file that only the result has, and after the scratch limit', async () => {
  const { cwd } = await day('head -c 65M /dev/urandom > large; sha256sum large > sum; head -c 3M large > ~/package');
  const full = await start(
    'sleep 2; for n in 1 2 3; do head -c 1M /dev/urandom > $n; done; sleep 9999',
    {},
    { cwd, flags: ['--continue', '--scratch', '2M'] },
  );
  await full.exits(1);
  const last = await day('sha256sum -c sum; test -s 2', {}, { cwd });
  await grid.corpgrid('delete', full.id);
  await grid.corpgrid('objects', 'sweep');
  await (await jobOf(last)).apply(cwd);
  expect(execFileSync('sha256sum', ['-c', 'sum'], { cwd, encoding: 'utf8' })).toContain('OK');
});

it('saves before a restart of its shard, a lowered limit, a pause and a drain', async () => {
  const session = await start(WAITS, { gone: '' }, { flags: ['--checkpoint', '1h', '--memory', '512M'] });
  const job = await jobOf(session);
  const untilReleased = () =>
    expect.poll(async () => (await grid.client.shard(job.id, 0)).attempts.at(-1)?.state, { timeout: 60_000 }).toBe('released');
  const { device } = desk.agent;
  const moves = [
    () => job.restartShard(0),
    () =>
      desk
        .command('set', '--memory', '256M')
        .then(untilReleased)
        .then(() => desk.command('set', '--memory', '8G')),
    () =>
      desk
        .command('pause')
        .then(untilReleased)
        .then(() => desk.command('resume')),
    () =>
      grid
        .corpgrid('drain', device, '--grace', '0')
        .then(untilReleased)
        .then(() => grid.corpgrid('undrain', device)),
  ];
  await session.says(/^started/m);
  for (const [n, move] of moves.entries()) {
    await runInside(job, `echo ${n} >> log; rm gone 2> /dev/null && echo deleted >> log; true`);
    await move();
    await session.says(new RegExp(`(^started.*){${n + 2}}`, 'ms'));
  }
  session.interrupt();
  await session.exits(0);
  expect(session.result('log')).toBe('0\ndeleted\n1\n2\n3\n');
}, 240_000);

it('deletes a replaced large part at once', async () => {
  const session = await start(WAITS, {}, { flags: ['--checkpoint', '1s'] });
  await session.says(/^started/m);
  const stored = () =>
    execFileSync('find', [grid.folder, '-path', '*objects*', '-size', '5000001c', '-printf', '%f\n'], { encoding: 'utf8' });
  for (const n of [1, 2, 3]) {
    await runInside(await jobOf(session), `head -c 5000001 /dev/urandom > model; echo epoch${n} > log`);
    await session.untilSaved(`epoch${n}`);
  }
  await expect.poll(stored, { timeout: 30_000 }).toMatch(/^\S+\n$/);
  session.interrupt();
  await session.exits(0);
});

it('offers the large saved files of a running session, and stores only their latest copy', async () => {
  const session = await start(WAITS, {}, { flags: ['--checkpoint', '1s'] });
  await session.says(/^started/m);
  const offered = async () => (await grid.client.shardReports(session.id, 0))[0]?.failedOutput;
  const copies = [];
  for (const size of [20e6, 21e6]) {
    await runInside(await jobOf(session), `truncate -s ${size} model`);
    await expect.poll(async () => (await offered())?.size ?? 0, { timeout: 60_000 }).toBeGreaterThan(size);
    copies.push((await offered())?.sha256);
  }
  expect((await grid.client.shardReports(session.id, 0, 1, { saved: false }))[0]).not.toHaveProperty('failedOutput');
  const stored = execFileSync('find', [grid.folder, '-path', '*objects*', '-size', '+19M'], { encoding: 'utf8' });
  expect(copies.map((sha256) => stored.includes(sha256.slice(4)))).toEqual([false, true]);
  session.interrupt();
  await session.exits(0);
});

it('an erasure does not wait for the last save of a cancelled session', async () => {
  const session = await start(WAITS);
  await session.says(/^started/m);
  const erase = () => grid.client.post(`/api/jobs/${session.id}/erase`, {});
  await expect(erase()).rejects.toMatchObject({ code: 'CONFLICT' });
  desk.agent.freeze();
  await grid.client.control(session.id, 'cancel');
  await erase().finally(() => desk.agent.thaw());
  await session.exits(1);
});
