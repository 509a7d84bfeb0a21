import { afterAll, beforeAll, expect, it } from 'vitest';

import { connect } from '#sdk/index.ts';
import { type Desktop, startDesktop } from '#tests/support/desktop.ts';
import { runInside } from '#tests/support/entered-jobs.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { startSession } from '#tests/support/running-session.ts';
import { shortened } from '#tests/support/timers.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

import { endWithoutLeak } from './grid-under-test.ts';

const WAITS = 'mkdir -p notes; echo draft >> notes/a; echo started; exec sleep 9999';
/** So many inputs are an overlay. */
const INPUTS = Object.fromEntries(Array.from({ length: 300 }, (_, n) => [`in/${n}`, 'input']));
let grid: Grid;
let desk: Desktop;

const run = (script: string, ...flags: string[]) =>
  startSession(grid, ['run', '--publish', '0:8000', ...flags, '--', 'sh', '-c', script], INPUTS);
const jobOf = async ({ id }: { id: string }) => (await connect({ url: grid.url, key: grid.adminKey })).jobs.get(id);

/** The note is on stderr and the program's line on stdout, so they arrive in any order. */
async function untilRestarted(session) {
  await session.says(/starts again with its last saved files/);
  await session.says(/(^started.*){2}/ms);
}

beforeAll(async () => {
  grid = await startGrid({ environment: shortened('returnOfSession') });
  desk = await startDesktop(grid, 'desk');
});
afterAll(() => endWithoutLeak(grid));

it.each([
  ['--idle-stop', /the session is idle.*ended after 4s without/s],
  ['--time', /reaches its time limit.*ended at its time limit/s],
])('warns before %s ends a session, which delivers only its changed files', async (flag, text) => {
  const session = await run(`trap 'echo last > in/1; exit 1' TERM; sleep 9999 & wait`, flag, '4s');
  await session.exits(0);
  expect(session.output()).toMatch(text);
  expect(session.result('in/1')).toBe('last\n');
  expect(() => session.result('in/2')).toThrow('ENOENT');
});

it('starts a crashed session again with its files, and delivers them after its last crash', async () => {
  const session = await run('test -e d/once || { mkdir d; echo 1 > d/once; }; echo run >> log; kill -SEGV $$', '--retries', '1');
  await session.exits(1);
  expect(['log', 'd/once'].map((name) => session.result(`shard-000000.failed/${name}`))).toEqual(['run\nrun\n', '1\n']);
});

it('says why a session waits or is suspended, and `cancel` delivers the files of a suspended one', async () => {
  await desk.command('set', '--exec', 'forbid');
  await waitUntil('the grid knows', async () => JSON.stringify(await grid.client.get('/api/devices')).includes('"exec":"forbid"'));
  const file = JSON.stringify({ version: 1, name: 'notes', run: ['sh', '-c', WAITS], publish: [8_123] });
  const session = await startSession(grid, ['submit', 'job.json'], { 'job.json': file });
  await session.says(/a session needs/);
  await desk.command('set', '--exec', 'allow');
  await session.says(/^started/m);
  await desk.user('present');
  await session.says(/suspended while its machine is in use/);
  expect((await grid.corpgrid('cancel', session.id)).stdout).toContain('done');
  await session.exits(0);
  expect(session.result('notes/a')).toBe('draft\n');
  await desk.user('away');
  await grid.corpgrid('run', '--no-workdir', '--', 'true');
});

it('prefers a server, outlasts a silence and a restart of the coordinator, and moves with its files when the server shuts down', async () => {
  const server = await grid.startAgent('server');
  const session = await run(WAITS);
  await session.says(/on server is at/);
  // A killed coordinator loses the part of a log that it has not stored yet.
  await session.says(/^started/m);
  server.freeze();
  await session.says(/waiting to connect/);
  server.thaw();
  await session.says(/(on server is at.*){2}/s);
  await grid.coordinator.kill();
  await grid.restartCoordinator();
  await session.says(/(on server is at.*){3}/s);
  await runInside(await jobOf(session), 'echo late > late');
  await server.stop();
  await untilRestarted(session);
  session.interrupt();
  await session.exits(0);
  expect([session.result('notes/a'), session.result('late')]).toEqual(['draft\ndraft\n', 'late\n']);
});

it('saves when its agent is stopped during a restart of the coordinator', async () => {
  const server = await grid.startAgent('server');
  const session = await run(WAITS);
  await session.says(/on server is at/);
  await session.says(/^started/m);
  await grid.coordinator.kill();
  await session.says(/waiting to connect/);
  await Promise.all([server.stop(), grid.restartCoordinator()]);
  await untilRestarted(session);
  session.interrupt();
  await session.exits(0);
  expect(session.result('notes/a')).toBe('draft\ndraft\n');
});

it('delivers a large file when its agent is stopped just after its end', async () => {
  const server = await grid.startAgent('server');
  const session = await run('head -c 200M /dev/zero > model; echo draft > notes');
  await session.untilSaved('draft');
  await server.stop();
  await session.exits(0);
  expect(session.output()).not.toContain('starts again');
  expect(session.result('model')).toHaveLength(200 * 1024 ** 2);
});

it('reports the loss of its machine before the first save', async () => {
  const server = await grid.startAgent('server');
  const session = await run(WAITS);
  await session.says(/on server is at/);
  await session.says(/^started/m);
  await server.kill();
  await untilRestarted(session);
  session.interrupt();
  await session.exits(0);
});

it.each([
  ['still runs', WAITS],
  ['has ended', 'test -e mark || { echo draft > mark; sleep 15; exit; }; exec sleep 9999'],
])('keeps the work on the new machine when the lost one returns with an attempt that %s', async (_, script) => {
  const server = await grid.startAgent('server');
  const session = await run(script, '--checkpoint', '1s');
  await session.says(/on server is at/);
  await session.untilSaved('draft');
  server.freeze();
  await session.says(/on desk is at/);
  // The scan for stray leases would not have waited for the machine.
  expect(JSON.stringify(await grid.client.get(`/api/jobs/${session.id}/shards/0`))).toContain('the session of the device ended');
  server.thaw();
  await waitUntil('the first attempt has ended', async () =>
    /"(released|refused|voted)"/.test(JSON.stringify(await grid.client.get(`/api/jobs/${session.id}/shards/0`))),
  );
  await runInside(await jobOf(session), 'echo new > new');
  session.interrupt();
  await session.exits(0);
  expect(session.result('new')).toBe('new\n');
  expect((await grid.client.shardReports(session.id, 0))[0]?.deviceName).toBe('desk');
  await server.stop();
});

it('delivers the last saved files of a session whose machine is lost', async () => {
  const session = await run(WAITS, '--checkpoint', '1s');
  await session.untilSaved('draft');
  await desk.agent.kill();
  session.interrupt();
  await session.exits(1);
  expect(session.result('shard-000000.failed/notes/a')).toBe('draft\n');
});
