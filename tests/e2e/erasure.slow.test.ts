import { randomBytes, randomUUID } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { beforeAll, describe, expect, it } from 'vitest';

import type { ErasureDetail } from '#contract/api/erasures.ts';
import { openDatabase } from '#runtime/database/open-database.ts';
import { createLog } from '#runtime/observe/log.ts';
import { type Client, connect, type Job } from '#sdk/index.ts';
import { submitCommand, untilDone, uploadEnvironment } from '#tests/support/environment-jobs.ts';
import { packFiles } from '#tests/support/environments.ts';
import { writeTinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { type AgentProcess, type AgentStart, type Grid, startGrid } from '#tests/support/grid.ts';
import { installRelease } from '#tests/support/release.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Real agents get jobs whose every part has a canary, and their state folders and logs are searched for it. The tests share one grid. */

let grid: Grid;
let client: Client;
/** All processes of each agent. */
const lives = new Map<string, AgentProcess[]>();

beforeAll(async () => {
  const dataFolder = mkdtempSync(path.join(tmpdir(), 'corpgrid-erasure-'));
  // A database of its own, which a second coordinator can share.
  const database = await openDatabase({ dataFolder, log: createLog('test', 'error') });
  grid = await startGrid({ environment: { DATABASE_URL: database.url } });
  client = await connect({ url: grid.url, key: grid.adminKey });
  return async () => {
    await grid.end();
    await database.close();
    rmSync(dataFolder, { recursive: true, force: true });
  };
});

/** Each agent has a site of its own name, by which a job chooses it. */
async function start(name: string, options: AgentStart = {}): Promise<AgentProcess> {
  const agent = await grid.startAgent(name, { slots: 2, more: ['--site', name, '--while-in-use'], ...options });
  lives.set(name, [...(lives.get(name) ?? []), agent]);
  return agent;
}

/** The files of the agent's state folder that have the canary in their name or content. */
function filesWith(name: string, canary: string): string[] {
  const root = path.join(grid.folder, name);
  const has = (file: string, isFile: boolean): boolean => file.includes(canary) || (isFile && readFileSync(file).includes(canary));
  for (;;) {
    try {
      const entries = readdirSync(root, { recursive: true, withFileTypes: true });
      const found = entries.filter((entry) => has(path.join(entry.parentPath, entry.name), entry.isFile()));
      return found.map((entry) => path.relative(root, path.join(entry.parentPath, entry.name)));
    } catch (error) {
      // The agent has removed a file meanwhile.
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT' || !existsSync(root)) throw error;
    }
  }
}

function expectClean(name: string, canary: string): void {
  expect(filesWith(name, canary)).toEqual([]);
  for (const life of lives.get(name) ?? []) expect(life.output()).not.toContain(canary);
}

/** The canary is in a file's name and content, and in an argument. `$0` is the canary too. */
async function submit(site: string, script: string, shards = 1): Promise<{ job: Job; canary: string }> {
  const canary = `canary${randomBytes(8).toString('hex')}`;
  const cwd = path.join(grid.folder, `work-${randomUUID()}`);
  mkdirSync(cwd);
  writeFileSync(path.join(cwd, `${canary}.csv`), `salary,${canary}\n`);
  const run = ['sh', '-c', script, canary];
  const job = await client.run({ run, shards: { count: shards }, maxFailures: 1, constraints: { sites: [site] } }, { cwd });
  return { job, canary };
}

async function cli(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await grid.corpgrid(...args);
  expect(code, stdout + stderr).toBe(0);
  return stdout;
}

const statesOf = ({ machines }: ErasureDetail): unknown[] => machines.map(({ name, state, cause }) => [name, state, cause ?? null]);
const untilOffline = ({ device }: AgentProcess): Promise<void> =>
  waitUntil('the agent is absent', async () => (await grid.client.devices()).some(({ id, state }) => id === device && state === 'absent'));

describe('erasure', () => {
  it('leaves no canary of a deleted job in the state folder or the log, and keeps the data of other jobs', async () => {
    await start('desk');
    const small = await submit('desk', 'cat ./*.csv; echo "$0" >&2; cp ./*.csv /tmp/', 3);
    const large = await submit('desk', 'yes "$0" | head -c 300000');
    const failing = await submit('desk', 'cat ./*.csv >&2; exit 3');
    const other = await submit('desk', 'cat ./*.csv');
    const deleted = [small, large, failing];
    const ends = await Promise.all([...deleted, other].map(async ({ job }) => (await job.wait()).state));
    expect(ends).toEqual(['done', 'done', 'failed', 'done']);
    expect(filesWith('desk', small.canary)).toEqual(expect.arrayContaining(['votes.journal', expect.stringMatching(/^bundles/)]));
    expect(lives.get('desk')?.[0]?.output()).toContain('attempt failed');

    await cli('delete', ...deleted.map(({ job }) => job.id));
    expect(await cli('erasures', small.job.id.slice(0, 8), '--wait')).toContain('confirmed by 1 of 1 devices');
    for (const { job, canary } of deleted) {
      expect(statesOf(await client.erasures.wait(job.id))).toEqual([['desk', 'confirmed', null]]);
      expectClean('desk', canary);
    }
    expect(filesWith('desk', other.canary)).toEqual(expect.arrayContaining(['votes.journal', expect.stringMatching(/^bundles/)]));

    await cli('erase', other.job.id, '--wait');
    expectClean('desk', other.canary);
    expect(await (await other.job.results())[0]?.text()).toContain(other.canary);
    expect(await grid.client.events({ action: '/erase' })).toMatchObject([{ target: other.job.id, status: 200 }]);
  });

  it('erases on an agent that was offline, and killed in the middle of a shard, when it returns', async () => {
    const agent = await start('laptop');
    const finished = await submit('laptop', 'cat ./*.csv');
    await finished.job.wait();
    const running = await submit('laptop', 'echo "$0" >/tmp/half; sleep 600');
    await waitUntil('the shard has written', () => filesWith('laptop', running.canary).some((file) => file.endsWith('half')));
    await expect(running.job.erase()).rejects.toMatchObject({ code: 'CONFLICT' });
    await agent.kill();
    await untilOffline(agent);
    await running.job.cancel();
    await running.job.wait();
    for (const { job, canary } of [finished, running]) {
      await job.delete();
      expect(statesOf(await client.erasures.wait(job.id))).toEqual([['laptop', 'waiting', 'offline']]);
      expect(filesWith('laptop', canary)).not.toEqual([]);
    }
    expect((await grid.corpgrid('erasures', running.job.id, '--wait')).code).toBe(1);

    await start('laptop');
    await waitUntil('it has confirmed', async () => (await client.erasures.list({ open: true })).length === 0);
    for (const { canary } of [finished, running]) expectClean('laptop', canary);
  });

  it('erases the environment and the checkpoints of a job, on the machines of two coordinators', async () => {
    const second = await grid.joinCoordinator();
    const first = await start('near', { more: ['--site', 'both', '--while-in-use'] });
    const canary = `canary${randomBytes(8).toString('hex')}`;
    const builtEnvironment = await uploadEnvironment(grid.client, await packFiles(grid.folder, { 'private.py': canary }));
    const script = 'cd $CORPGRID_CHECKPOINT_DIR; [ -s state ] && exec cat state; cp /corpgrid/env/private.py state; sleep 600';
    const fields = { builtEnvironment, checkpoint: { everySeconds: 10 }, constraints: { sites: ['both'] } };
    const job = await submitCommand(grid.client, ['sh', '-c', script], fields);
    await waitUntil('the shard has written', () => filesWith('near', canary).some((file) => file.endsWith('state')));
    await cli('agent', 'pause', '--state', path.join(grid.folder, 'near'));
    const far = await start('far', { url: second.url, more: ['--site', 'both', '--while-in-use'] });
    await untilDone(grid.client, job);
    expect(await (await grid.client.output(job.id, 0)).text()).toBe(canary);
    expect((await grid.client.shard(job.id, 0)).attempts.map(({ device }) => device)).toEqual([first.device, far.device]);
    for (const name of ['near', 'far']) expect(filesWith(name, canary)).toContainEqual(expect.stringMatching(/^environments/));

    await cli('delete', job.id);
    expect(await client.erasures.wait(job.id)).toMatchObject({ confirmed: 2, waiting: 0 });
    for (const name of ['near', 'far']) expectClean(name, canary);
    const events = () => grid.client.events({ target: job.id, action: 'erasure confirmed' });
    await waitUntil('the audit log has it', async () => (await events()).length > 0);
    expect(await events()).toMatchObject([{ details: { reason: 'deleted', machines: 2 } }]);
    await Promise.all([first.stop(), far.stop()]);
    await second.stop();
  });

  it('erases at the end of each job of a tenant that asks for it', async () => {
    const { tenant } = client.identity;
    expect((await grid.corpgrid('tenants', 'set', tenant, '--cache-time', '5s')).code).toBe(2);
    expect(await cli('tenants', 'set', tenant, '--erase-after-job', '--cache-time', '2h')).toContain('until the job ends');
    const { job, canary } = await submit('desk', 'cat ./*.csv');
    await job.wait();
    expect(await client.erasures.wait(job.id)).toMatchObject({ reason: 'job-ended', confirmed: 1 });
    expectClean('desk', canary);
    expect(await cli('tenants', 'set', tenant, '--no-erase-after-job')).toContain('2h');
  });

  it('lists an outdated agent as unable to confirm, and erases its data after its update', async () => {
    const current = await start('old');
    const { job, canary } = await submit('old', 'cat ./*.csv');
    await job.wait();
    await current.stop();
    const old = await start('old', { program: installRelease('1e7e9e61d') });
    await waitUntil('it is outdated', async () => (await grid.client.devices()).some(({ outdated }) => outdated === true));
    await job.delete();
    expect(statesOf(await client.erasures.wait(job.id))).toEqual([['old', 'unable', 'old-agent']]);
    expect(filesWith('old', canary)).not.toEqual([]);
    await old.stop();
    await start('old');
    await waitUntil('it has confirmed', async () => (await client.erasures.get(job.id)).confirmed === 1);
    expect(filesWith('old', canary)).toEqual([]);
  });

  it('erases the cached data of a tenant on machines that leave its pool, also on one that was offline', async () => {
    await cli('pools', 'create', 'finance', '--tenants', client.identity.tenant);
    await cli('pools', 'add', 'finance', 'desk', 'laptop');
    await cli('tenants', 'set', client.identity.tenant, '--pools', 'finance');
    const held = { desk: await submit('desk', 'cat ./*.csv'), laptop: await submit('laptop', 'cat ./*.csv') };
    await Promise.all([held.desk.job.wait(), held.laptop.job.wait()]);
    await lives.get('laptop')?.at(-1)?.stop();
    for (const [name, { canary }] of Object.entries(held)) expect(filesWith(name, canary)).not.toEqual([]);
    await cli('pools', 'remove', 'finance', 'desk', 'laptop');
    await start('laptop');
    for (const [name, { canary }] of Object.entries(held)) {
      const device = lives.get(name)?.[0]?.device;
      const isConfirmed = async (): Promise<boolean> =>
        (await client.erasures.list({ device })).some(({ reason, confirmed }) => reason === 'left-pool' && confirmed === 1);
      await waitUntil(`${name} has confirmed`, isConfirmed);
      expectClean(name, canary);
    }
  });

  it('ends the engine that has a tenant’s prompts on a machine that leaves its pool', async () => {
    const file = path.join(grid.folder, 'tiny.gguf');
    writeTinyLlama(file);
    const { device, pid } = await start('server', { slots: 0, models: [file] });
    await cli('pools', 'add', 'finance', 'server');
    await cli('chat', 'tiny', 'hello', '--max-tokens', '2');
    const engines = (): string[] =>
      readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8')
        .split(' ')
        .filter((child) => child !== '' && readFileSync(`/proc/${child}/cmdline`, 'utf8').includes('inference-host'));
    const [engine] = engines();
    expect(engine).toBeDefined();
    await cli('pools', 'remove', 'finance', 'server');
    await waitUntil('it has confirmed', async () => (await client.erasures.list({ device })).some(({ confirmed }) => confirmed === 1));
    expect(existsSync(`/proc/${engine}`)).toBe(false);
  });
});
