import { execFile, execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { globSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';

import { openDatabase } from '#runtime/database/open-database.ts';
import { createGridClient } from '#sdk/client/grid-client.ts';
import { connect, type Job, type JobDefinition } from '#sdk/index.ts';
import { endWithoutLeak, startAgents, untilPresent } from '#tests/faults/grid-under-test.ts';
import { runInside, startWaitingJob, untilStarted } from '#tests/support/entered-jobs.ts';
import { type Grid, startGrid } from '#tests/support/grid.ts';
import { ordinaryUser } from '#tests/support/ordinary-user.ts';
import { CORPGRID, runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const CLI = `${process.execPath} ${CORPGRID}`;
const environmentOf = (url: string, key: string) => ({
  ...process.env,
  CORPGRID_CREDENTIALS: 'none',
  CORPGRID_URL: url,
  CORPGRID_KEY: key,
});

/** A user's shell in a tmux server of its own. */
async function openTerminal(env: NodeJS.ProcessEnv) {
  const folder = await temporaryFolder('tmux');
  const tmux = (...args: string[]): string =>
    execFileSync('tmux', ['-S', path.join(folder, '.socket'), '-f', '/dev/null', ...args], { cwd: folder, env, encoding: 'utf8' });
  tmux('new-session', '-d', '-x', '100', '-y', '30', "PS1='home> ' HISTFILE= bash --norc");
  onTestFinished(() => void tmux('kill-server'));
  const screen = (): string => tmux('capture-pane', '-p', '-J');
  return {
    folder,
    tmux,
    type: (line: string) => void [tmux('send-keys', '-l', line), tmux('send-keys', 'Enter')],
    shows: (text: RegExp) => waitUntil('', () => text.test(screen()), 30_000).catch(() => expect(screen()).toMatch(text)),
  };
}

describe('exec on a grid', () => {
  let grid: Grid;
  let key: string;
  const createKey = async (tenant: string, role: string): Promise<string> =>
    ((await grid.client.post('/api/keys', { name: `${role} of ${tenant}`, tenant, role })) as { key: string }).key;
  beforeAll(async () => {
    grid = await startGrid();
    await startAgents(grid, ['desk']);
    for (const tenant of ['lab', 'other']) await grid.client.setTenant(tenant, {});
    key = await createKey('lab', 'submitter');
  });
  afterAll(() => endWithoutLeak(grid));

  async function waitingJob(more: Partial<JobDefinition> = {}): Promise<Job> {
    const job = await startWaitingJob(grid.url, key, more);
    onTestFinished(() => void job.cancel().catch(() => undefined));
    return job;
  }
  const corpgrid = (by: string, ...args: string[]) => runCorpgrid(args, { CORPGRID_URL: grid.url, CORPGRID_KEY: by });

  it('runs top and vi in a terminal, follows a resize, passes Ctrl-C and returns the exit code', async () => {
    const job = await waitingJob({ name: 'stuck' });
    const { tmux, type, shows } = await openTerminal(environmentOf(grid.url, key));
    type(`stty -g > before; ${CLI} exec stuck; echo "code $?"; stty -g | cmp - before && echo "restored $((1 + 1))"`);
    await shows(/entered shard 0 on desk; its result is marked as entered\nbash-[\d.]+\$/);
    type('top');
    await shows(/PID USER[^]*job .* top/);
    tmux('send-keys', 'q');
    await shows(/\$ *\n*$/);
    type('clear; vi -u NONE notes');
    await shows(/(~ *\n){20}/);
    type('ityped in vi\u001b:wq');
    await shows(/\$ *\n*$/);
    tmux('resize-window', '-x', '73', '-y', '21');
    type('clear; until test "$(stty size)" = "21 73"; do sleep 0.05; done; cat notes; sleep 1000');
    await shows(/^typed in vi$/m);
    tmux('send-keys', 'C-c');
    await shows(/\^C\nbash-[\d.]+\$/);
    type('echo "interrupted $?"; exit 42');
    await shows(/interrupted 130[^]*code 42\nrestored 2/);
    expect(await runInside(job, 'cat notes')).toBe('typed in vi\n');
  });

  it('passes piped bytes exactly, and stops for a reader that has left', async () => {
    const job = await waitingJob();
    const cwd = await temporaryFolder('pipes');
    const bytes = seededBytes(5_000_001);
    await writeFile(path.join(cwd, 'in'), bytes);
    const script = `cat in | ${CLI} exec ${job.id} -- sh -c 'cat; echo apart >&2; exit 3' | cat > out; echo \${PIPESTATUS[1]}
      ${CLI} exec ${job.id} -- yes < /dev/null | head -1; echo \${PIPESTATUS[0]}`;
    const ran = await promisify(execFile)('bash', ['-c', script], { cwd, env: environmentOf(grid.url, key) });
    expect(ran).toEqual({ stdout: '3\ny\n141\n', stderr: 'apart\n' });
    expect((await readFile(path.join(cwd, 'out'))).equals(bytes)).toBe(true);
    const { stdout } = await corpgrid(key, 'exec', job.id, '--json', '--', 'echo', '--shard');
    expect(JSON.parse(stdout)).toMatchObject({ shard: 0, exitCode: 0, stdout: '--shard\n' });
    expect(await corpgrid(key, 'exec', job.id, 'echo', '--json')).toMatchObject({ code: 2, stderr: expect.stringContaining('before --') });
  });

  it('refuses another tenant, a viewer and another key, and records who entered', async () => {
    const job = await waitingJob();
    const [outsider, viewer] = [await createKey('other', 'submitter'), await createKey('lab', 'viewer')];
    expect((await corpgrid(outsider, 'exec', job.id, '--', 'true')).stderr).toContain(`no job ${job.id}`);
    expect((await corpgrid(viewer, 'exec', job.id, '--', 'true')).stderr).toContain('the role viewer');
    await expect(job.exec({ shard: 1 })).rejects.toMatchObject({ code: 'NOT_FOUND' });
    expect((await job.status()).entered).toBeUndefined();
    const owner = createGridClient({ url: grid.url, key });
    const { session } = await owner.startExec(job.id, { command: ['cat'] });
    for (const [other, code] of [
      [outsider, 'NOT_FOUND'],
      [grid.adminKey, 'NOT_FOUND'],
      [viewer, 'FORBIDDEN'],
    ])
      await expect(createGridClient({ url: grid.url, key: other }).execStep(session, { action: 'keep' })).rejects.toMatchObject({ code });
    expect(await owner.execStep(session, { action: 'close' })).toEqual({});
    const events = (await grid.client.get(`/api/events?target=${job.id}`)) as { action: string }[];
    expect(events.filter(({ action }) => action.endsWith('/exec'))).toMatchObject([
      { status: 201, actor: 'submitter of lab', tenant: 'lab', details: { shard: 0, device: 'desk' } },
      { status: 404 },
      { status: 403, actor: 'viewer of lab' },
      { status: 404, actor: 'submitter of other' },
    ]);
  });

  it('can be forbidden for a tenant, for a pool and by the machine’s owner, and a refusal marks nothing', async () => {
    const job = await waitingJob();
    const state = path.join(grid.folder, 'desk');
    await grid.client.post('/api/pools', { name: 'office', tenants: ['*'] });
    await grid.corpgrid('pools', 'add', 'office', 'desk');
    onTestFinished(async () => void (await grid.corpgrid('pools', 'remove', 'office', 'desk')));
    const forbids = async (): Promise<boolean> => JSON.stringify(await grid.client.devices()).includes('"exec":"forbid"');
    for (const setting of [
      ['tenants', 'set', 'lab'],
      ['pools', 'set', 'office'],
      ['agent', 'set', '--state', state],
    ]) {
      expect(await grid.corpgrid(...setting, '--exec', 'forbid')).toMatchObject({ code: 0, stderr: expect.any(String) });
      if (setting[0] !== 'tenants') await waitUntil('the machine forbids it', forbids);
      await expect(job.exec()).rejects.toMatchObject({ code: 'FORBIDDEN', message: expect.stringMatching(/forbid/) });
      await grid.corpgrid(...setting, '--exec', 'allow');
      await waitUntil('the machine allows it', async () => !(await forbids()));
    }
    expect((await job.status()).entered).toBeUndefined();
    expect(await runInside(job, 'pwd')).toBe('/work\n');
  });

  it('keeps the session and the mark when the coordinator is killed, and reuses no entered result', async () => {
    const job = await waitingJob({ cache: true, name: 'cached' });
    const session = await job.exec({ command: ['sh', '-c', 'cat > next; mv next go'] });
    const exited = session.read(() => undefined);
    await session.write(Buffer.from('by '));
    await grid.coordinator.kill();
    await grid.restartCoordinator();
    await session.write(Buffer.from('hand'));
    await session.write(null);
    expect(await exited).toBe(0);
    const [result] = await job.results();
    expect([result?.entered, await result?.text()]).toEqual([true, 'by hand']);
    expect(await job.status()).toMatchObject({ state: 'done', entered: [0], warning: expect.stringContaining('entered with') });
    expect(await job.verify()).toMatchObject({ ok: true, warnings: expect.arrayContaining([expect.stringMatching(/^entered:/)]) });
    await expect(job.exec()).rejects.toMatchObject({ code: 'CONFLICT', message: 'exec needs a running job, but the job is done' });
    const folder = await temporaryFolder('results');
    await job.download(folder);
    expect(await runCorpgrid(['verify', folder, '--grid-key', grid.gridKey], {}, folder)).toMatchObject({
      code: 0,
    });
    expect(await (await waitingJob({ cache: true, name: 'cached' })).status()).toMatchObject({ state: 'running', reused: 0 });
  });

  it('refuses a module', async () => {
    const module = path.resolve(import.meta.dirname, '../../examples/render/render.wasm');
    const job = await (await connect({ url: grid.url, key })).run({ module, args: ['--help'], shards: { count: 1 }, quorum: 1 });
    await expect(job.exec()).rejects.toMatchObject({ code: 'CONFLICT', message: expect.stringContaining('only commands') });
    await job.wait();
  });

  it('gives a local run a terminal: at once for a shell, and after a failure with --shell', async () => {
    const { folder, type, shows } = await openTerminal(environmentOf(grid.url, key));
    type(`echo sent > input; ${CLI} run --local -- bash -i; echo "code $?"`);
    await shows(/bash-[\d.]+\$ *\n*$/);
    type('cat input; pwd; exit');
    await shows(new RegExp(`sent\n${folder}\n[^]*code 0`));
    type(`clear; ${CLI} run --local --shell --array 5-6 --shard 1 -- sh -c 'echo half {index} > part; exit 3'; echo "code $?"`);
    await shows(/the shard has failed.*\nbash-[\d.]+\$/);
    type('cat part; exit');
    await shows(/half 6\n[^]*exit code 3[^]*code 1/);
  });

  it('runs an entered shard again under a quorum, whether it succeeds or fails, also on an agent that is not root', async () => {
    const user = ordinaryUser();
    const { token } = (await grid.client.post('/api/tokens', { name: 'laptop' })) as { token: string };
    const options = ['--while-in-use', '--url', grid.url, '--name', 'laptop', '--slots', '1', '--state', path.join(user.home, 'state')];
    const agent = user.start([process.execPath, CORPGRID, 'agent', ...options], { env: { CORPGRID_TOKEN: token } });
    onTestFinished(async () => {
      agent.kill();
      await once(agent, 'close');
      user.remove();
    });
    for (const stream of [agent.stdout, agent.stderr]) stream?.resume();
    const status = "grep -E '^(Uid|Cap|NoNew|Seccomp:)' /proc/self/status; readlink /proc/self/ns/*; cat /proc/self/limits";
    await waitUntil('both are there', async () => (await grid.client.cluster()).ledgers.length === 2);
    const script = `(${status}) > /tmp/own; echo started >&2; until test -s go; do sleep 0.05; done; cat go; ! test -e fail`;
    const job = await waitingJob({ run: ['sh', '-c', script], quorum: 2 });
    await untilStarted(job, 2);
    const names = [];
    for (const [n, change] of ['echo changed > go', 'touch fail; echo changed > go'].entries()) {
      const command = ['sh', '-c', `test -t 0 && (${status}) | cmp - /tmp/own && ${change}`];
      const session = await job.exec({ command, terminal: { columns: 80, rows: 24 } });
      expect([session.runsAgain, await session.read(() => undefined)]).toEqual([true, 0]);
      names.push(session.deviceName);
      await untilStarted(job, 3 + n);
    }
    expect(names.sort()).toEqual(['desk', 'laptop']);
    // The new attempts end without being entered.
    for (const state of [path.join(grid.folder, 'desk'), path.join(user.home, 'state')])
      for (const work of globSync(`${state}/work/sandbox-*/work`)) await writeFile(path.join(work, 'go'), 'clean\n');
    const [result] = await job.results();
    expect([result?.entered, await result?.text()]).toEqual([undefined, 'clean\n']);
    const { attempts, votes } = await grid.client.shard(job.id, 0);
    expect([attempts.map(({ state }) => state), votes.length]).toEqual([['released', 'released', 'voted', 'voted'], 2]);
    expect((await job.verify()).warnings.join()).not.toContain('entered');
  });
});

it('reaches an agent that is connected to another coordinator', async () => {
  const quiet = { info: () => undefined, warn: () => undefined, error: () => undefined };
  const database = await openDatabase({ dataFolder: await temporaryFolder('database'), log: quiet });
  onTestFinished(() => database.close());
  const grid = await startGrid({ environment: { DATABASE_URL: database.url } });
  onTestFinished(() => endWithoutLeak(grid));
  const second = await grid.joinCoordinator();
  const { device } = await grid.startAgent('desk');
  await untilPresent({ client: createGridClient({ url: second.url, key: grid.adminKey }) }, [device]);
  const job = await startWaitingJob(second.url, grid.adminKey);
  const bytes = seededBytes(1_000_001);
  const [session, parts] = [await job.exec({ command: ['cat'] }), [] as Uint8Array[]];
  const [code] = await Promise.all([session.read((_, part) => parts.push(part)), session.write(bytes), session.write(null)]);
  expect([code, Buffer.concat(parts).equals(bytes), (await job.status()).entered]).toEqual([0, true, [0]]);
});
