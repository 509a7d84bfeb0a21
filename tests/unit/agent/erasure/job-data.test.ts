import { appendFileSync, readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it, onTestFinished } from 'vitest';

import { withoutJobData } from '#agent/attempt/without-job-data.ts';
import { JobData } from '#agent/erasure/job-data.ts';
import { openJournal } from '#agent/link/journal.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { UNKNOWN_SCOPE } from '#contract/agent/erasure-link.ts';
import { reasonWords } from '#contract/api/erasures.ts';
import { cacheKeyOf } from '#runtime/environments/cache-key.ts';
import { createLog } from '#runtime/observe/log.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { fence, run, vote } from '../link/scene.ts';

const [A, B] = ['6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90', '7b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90'];
const C = '8b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90';
const DAY_MS = 86_400_000;
const FINANCE = { tenant: 'finance' };
const ofJob = (job: string) => [{ id: job, job }];
const done = (): Promise<void> => Promise.resolve();

/** A real journal and real holdings, and caches that are sets of names. */
async function machine() {
  const folder = await temporaryFolder('erasure');
  const state = { now: DAY_MS, isStuck: false, modules: new Set<string>(), environments: new Set<string>() };
  const cacheOf = (names: Set<string>) => ({
    entries: async () =>
      [...names].map((name) => ({ name, usedAt: DAY_MS, evict: async () => void (state.isStuck || names.delete(name)) })),
  });
  async function start() {
    const journal = await openJournal(folder, createLog('test', 'error'), { clock: { wall: () => state.now } });
    const caches = {
      builds: cacheOf(new Set()),
      bundles: cacheOf(new Set()),
      modules: cacheOf(state.modules),
      environments: cacheOf(state.environments),
    };
    const data = await JobData.open({ folder: path.join(folder, 'holdings'), now: () => state.now, caches, journal, closeIdle: done });
    onTestFinished(() => data.close());
    function use(job: string, module: string, more: Partial<AttemptSpec> = {}) {
      state.modules.add(module);
      return data.holdings.use({
        ...run(1),
        job,
        module: { sha256: module, size: 1 },
        terms: { scope: FINANCE, cacheSeconds: 86_400 },
        ...more,
      });
    }
    return { journal, data, use };
  }
  return { folder, state, start, journalText: () => readFileSync(path.join(folder, 'votes.journal'), 'latin1') };
}

describe('job data', () => {
  it('forgets the evicted bundles of finished shards, and not one that is still being fetched', async () => {
    const { data, use } = await (await machine()).start();
    const withBundle = (sha256: string) => use(A, 'm', { process: { argv: ['x'], bundles: [{ body: { sha256, size: 1 } }] } } as never);
    withBundle('evicted')(done);
    withBundle('fetching');
    await expect.poll(() => data.holdings.all()[0]?.uses.size).toBe(1);
    await data.expire();
    expect(data.holdings.all().map(({ entries }) => entries)).toEqual([['bundles/fetching-1']]);
  });

  it('keeps the environment of a group of jobs when one of them is erased, but not when its tenant’s data is', async () => {
    const { state, start } = await machine();
    const { data, use } = await start();
    const environment = { tenant: 'finance', id: 'e'.repeat(64) };
    state.environments.add(cacheKeyOf(environment.tenant, environment.id));
    use(A, 'm', { process: { argv: ['x'], bundles: [], environment, worker: { group: 'group', sharedBundles: 0 } } } as never)(done);
    await data.erase(ofJob(A));
    expect(state.environments.size).toBe(1);
    await data.erase([{ id: 'left', scope: FINANCE }]);
    expect(state.environments.size).toBe(0);
  });

  it('leaves no byte of a job’s votes, whether pending, acknowledged, refused or half written', async () => {
    const { folder, start, journalText } = await machine();
    const first = await start();
    for (const seq of [1, 2, 3]) await first.journal.add({ ...vote(seq), job: A, bytes: Buffer.from('canary') });
    await first.journal.add({ ...vote(4), job: B, bytes: Buffer.from('neighbour') });
    await Promise.all([first.journal.acknowledge(fence(2)), first.journal.settle(fence(3)), first.journal.acknowledge(fence(4))]);
    appendFileSync(path.join(folder, 'votes.journal'), 'half a canary');
    const { data, journal } = await start();
    await data.erase(ofJob(A));
    expect(journalText()).not.toContain('canary');
    await Promise.all([journal.recall(fence(2)), journal.recall(fence(4))]);
    expect(journal.pending().map(({ job }) => job)).toEqual([B]);
  });

  it('waits for a stopped attempt, and keeps an entry only while another job has it in use', async () => {
    const { state, start } = await machine();
    const { data, use } = await start();
    const [endOwn, endShared, endOther] = [use(A, 'own'), use(A, 'shared'), use(B, 'shared')];
    const erasing = data.erase(ofJob(A));
    const seen: string[][] = [];
    endShared(done);
    endOwn(async () => void seen.push([...state.modules]));
    await erasing;
    expect([...seen, [...state.modules]]).toEqual([['own', 'shared'], ['shared']]);
    endOther(done);
    await data.erase(ofJob(B));
    expect([[...state.modules], data.scopes()]).toEqual([[], []]);
  });

  it('rejects while an entry stays, and succeeds when it is called again', async () => {
    const { state, start } = await machine();
    const { data, use } = await start();
    let isLocked = true;
    use(A, 'module')(() => (isLocked ? Promise.reject(new Error('the folder is locked')) : done()));
    state.isStuck = true;
    await expect(data.erase(ofJob(A))).rejects.toThrow('the folder is locked');
    isLocked = false;
    await expect(data.erase(ofJob(A))).rejects.toThrow('could not be removed');
    state.isStuck = false;
    await data.erase(ofJob(A));
    expect([...state.modules]).toEqual([]);
  });

  it('removes a job’s data a day after its last use, also across a restart', async () => {
    const { folder, state, start, journalText } = await machine();
    const first = await start();
    first.use(A, 'own')(done);
    first.use(A, 'shared')(done);
    await first.journal.add({ ...vote(1), job: A, bytes: Buffer.from('canary') });
    await first.journal.acknowledge(fence(1));
    state.now += DAY_MS - 1;
    first.use(B, 'shared', { terms: { scope: FINANCE, cacheSeconds: 60 } })(done);
    await first.data.expire();
    await first.data.close();
    expect([...state.modules]).toEqual(['own', 'shared']);
    const { data } = await start();
    state.now += 1;
    await data.expire();
    expect([[...state.modules], journalText()]).toEqual([['shared'], '']);
    state.now += 60_000;
    await data.expire();
    expect([[...state.modules], readdirSync(path.join(folder, 'holdings'))]).toEqual([[], []]);
  });

  it('keeps the data of a running attempt, and a vote that the grid has not received, beyond the cache time', async () => {
    const { state, start } = await machine();
    const { data, journal, use } = await start();
    const terms = { scope: FINANCE, cacheSeconds: 60 };
    use(A, 'running', { terms });
    use(B, 'voted', { terms })(done);
    await journal.add({ ...vote(1), job: B });
    state.now += 3_600_000;
    await data.expire();
    expect([[...state.modules], journal.pending().length]).toEqual([['running', 'voted'], 1]);
  });

  it.each([
    ['is erased', (data: JobData) => data.erase(ofJob(B))],
    ['expires', (data: JobData) => data.expire()],
    ['is of a tenant that the machine may no longer serve', (data: JobData) => data.erase([{ id: 'left', scope: FINANCE }])],
  ])('removes an environment when the last job that has used it %s', async (_how, end) => {
    const { state, start } = await machine();
    const first = await start();
    for (const [job, tenant, cacheSeconds] of [
      [A, 'finance', 60],
      [B, 'finance', 60],
      [C, 'sales', 600],
    ] as const) {
      state.environments.add(cacheKeyOf(tenant, 'python'));
      const process = { bundles: [], environment: { tenant, id: 'python' } } as never;
      first.use(job, job, { process, terms: { scope: { tenant }, cacheSeconds } })(done);
    }
    await first.data.erase(ofJob(A));
    await first.data.close();
    expect(state.environments.size).toBe(2);
    const { data } = await start();
    state.now += 60_000;
    await end(data);
    expect([[...state.environments], data.scopes()]).toEqual([[cacheKeyOf('sales', 'python')], [{ tenant: 'sales' }]]);
  });

  it('removes the files and environments that an older agent has cached with any erasure', async () => {
    const { state, start } = await machine();
    state.modules.add('earlier');
    state.environments.add('python');
    const { data } = await start();
    expect(data.scopes()).toEqual([UNKNOWN_SCOPE]);
    await data.erase(ofJob(A));
    expect([[...state.modules], [...state.environments], data.scopes()]).toEqual([[], [], []]);
  });

  it('does not say that a machine has left a pool when it erases data of an unknown tenant', () => {
    const words = [UNKNOWN_SCOPE, FINANCE].map(({ tenant }) => reasonWords({ reason: 'left-pool', tenant }));
    expect(words).toEqual(['data of unknown origin', 'device left a pool']);
  });

  it('logs of an error only its class, its code and its frames', () => {
    const error = Object.assign(new Error('cannot open\n    at canary.csv'), { code: 'ENOSPC', syscall: 'open', path: 'canary.csv' });
    const bare = withoutJobData(error);
    expect(bare.message).toBe('Error ENOSPC open');
    expect(bare.stack).toContain('job-data.test.ts');
    expect(JSON.stringify([bare, bare.stack])).not.toContain('canary');
  });
});

describe('the home folder of a model server', () => {
  const SERVER = { process: { argv: ['x'], bundles: [], server: { model: 'qwen', sha256: 'definition' } } } as never;
  const TERMS = { scope: FINANCE, cacheSeconds: 86_400 };
  const ofTenant = (tenant: string) => [{ id: tenant, scope: { tenant } }];

  it.for([
    ['a tenant that sent prompts', ofTenant('sales'), true],
    ['some pools of that tenant', [{ id: 'eu', scope: { tenant: 'sales', pools: ['eu'] } }], true],
    ['another tenant', ofTenant('legal'), false],
    ['its last job', ofJob(B), true],
    ['an earlier job', ofJob(A), false],
  ] as const)('after a restart and an erasure for %s, while the next replica starts', async ([, orders, isErased]) => {
    const { state, start } = await machine();
    const before = await start();
    before.use(A, 'm', SERVER)(done);
    const home = before.data.holdings.homeOf('definition') ?? '';
    before.data.holdings.recordPrompt('qwen', { tenant: 'sales' });
    before.data.holdings.recordPrompt('qwen', { tenant: 'sales', pools: ['eu'] });
    before.data.holdings.recordPrompt('other', { tenant: 'legal' });
    before.use(B, 'm', SERVER)(done);
    before.data.holdings.addObject(home, TERMS, 'home');
    state.modules.add('home');
    await before.data.close();

    const { data, use } = await start();
    expect(data.scopes()).toEqual(expect.arrayContaining([{ tenant: 'sales' }, { tenant: 'sales', pools: ['eu'] }]));
    expect(data.retireHomes(orders).has('definition')).toBe(isErased);
    use(C, 'm', SERVER);
    await data.erase(orders);
    expect([state.modules.has('home'), data.holdings.homeOf('definition') === home]).toEqual([!isErased, !isErased]);
  });
});
