import { expect, it, vi } from 'vitest';

import { PoolService } from '#actors/services/pools/pool-service.ts';
import { calledModel, MISSING_MODEL } from '#actors/job/retry/called-models.ts';
import { DEFAULT_SETTINGS } from '#contract/inference/model-settings.ts';
import { whyNotReused } from '#actors/job/advice/explain-reuse.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { shardCommandOf } from '#contract/jobs/shard-command.ts';
import { verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { createRecipient } from '#runtime/identity/encryption.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { fileSetOf } from '#tests/support/file-sets.ts';
import { simulatedGrid } from '#tests/support/simulated-grid.ts';

const CURRENT = { kinds: ['process' as const] };
const specOf = (fields: object) =>
  JobSpec.parse({ version: 1, name: 'test', run: ['work', '{index}'], limits: { memoryMiB: 1 }, cache: true, ...fields });

async function sceneOf(stage: Stage) {
  const grid = await simulatedGrid(stage);
  const { jobService } = grid;
  const commands: AttemptSpec[] = [];
  const broken = new Set<string>();
  const addDevice = (name: string, capabilities: object = {}) =>
    grid.addDevice(
      name,
      (command, device) => {
        const { fence, job, shard, process } = command;
        commands.push(command);
        const [, value = ''] = process?.argv ?? [];
        if (!broken.has(value)) return { output: Buffer.from(`result ${value}`) };
        device.send({ type: 'attemptFailed', fence, job, shard, reason: 'broken', fault: 'program', cause: { code: 'other' } });
        return null;
      },
      { ...CURRENT, ...capabilities },
    );
  let jobs = 0;
  const newId = () => `6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e${10 + jobs++}`;
  const by = (tenant = 'default') => ({ tenant, name: 'test', role: 'submitter' }) as const;
  async function outcome(id: string) {
    await stage.host.advance(5_000);
    const ran = commands.splice(0).map(({ process }) => process?.argv?.[1] ?? '');
    const isRunning = (await jobService.summary(id, null)).state === 'running';
    const receipts = isRunning ? [] : (await Array.fromAsync(await jobService.receipts(id, null, null))).flat();
    for (const receipt of receipts) expect(verifyReceipt(receipt, { sha256, verify }).checks.filter(({ ok }) => !ok)).toEqual([]);
    const reports = await jobService.shardReports(id, { from: 0, to: 100 }, null);
    const outputs = reports.map(({ outputBase64 = '' }) => atob(outputBase64));
    return { id, ran: ran.sort(), receipts, reports, outputs, summary: await jobService.summary(id, null) };
  }
  return {
    ...grid,
    broken,
    addDevice,
    first: await addDevice('first'),
    async run(array: string, fields: object = {}, tenant?: string) {
      const id = newId();
      await jobService.submit({ id, spec: specOf({ shards: { array }, ...fields }) }, by(tenant));
      return outcome(id);
    },
    async retry(job: string) {
      return outcome((await jobService.retry(job, newId(), by(), true)).id);
    },
  };
}

function scenario(title: string, play: (grid: Awaited<ReturnType<typeof sceneOf>>, stage: Stage) => Promise<void>): void {
  it(title, () =>
    withSystem(async (stage) => {
      const grid = await sceneOf(stage);
      await play(grid, stage);
      await grid.close();
    }),
  );
}

scenario('only new inputs run, wherever the old ones moved, and the earlier job can be deleted', async (grid) => {
  const first = await grid.run('2-3');
  const second = await grid.run('1-4');
  expect(second).toMatchObject({ ran: ['1', '4'], outputs: [1, 2, 3, 4].map((n) => `result ${n}`), summary: { state: 'done', reused: 2 } });
  const origins = [undefined, { job: first.id, shard: 0 }, { job: first.id, shard: 1 }, undefined];
  expect(second.receipts.map(({ leaf }) => leaf.reusedFrom)).toEqual(origins);
  expect(second.reports.map(({ reusedFrom }) => reusedFrom)).toEqual(origins);
  const [, receipt] = second.receipts;
  expect(verifyReceipt({ ...receipt, leaf: { ...receipt?.leaf, reusedFrom: origins[2] } }, { sha256, verify }).ok).toBe(false);

  await grid.jobService.remove(first.id, null);
  while (await grid.store.clearDeleted(100));
  const third = await grid.run('3,1');
  expect(third).toMatchObject({ ran: [], outputs: ['result 3', 'result 1'], summary: { state: 'done', reused: 2, votes: 0 } });
  expect(third.receipts.map(({ leaf }) => leaf.reusedFrom)).toEqual([origins[2], { job: second.id, shard: 0 }]);
});

scenario('a result is reused only by a job with the same pools', async (grid, stage) => {
  const pools = new PoolService({ store: grid.store, devices: grid.refs.devices, clock: stage.host.clock });
  const join = (pool: string) => pools.create(pool, ['default']).then(() => pools.add(pool, [grid.first.id]));
  await Promise.all([join('a').then(() => join('b')), stage.host.advance(1_000)]);
  const ranIn = async (...names: string[]) => (await grid.run('1', names.length === 0 ? {} : { constraints: { pools: names } })).ran.length;
  expect([await ranIn('a'), await ranIn(), await ranIn('b'), await ranIn('a', 'b')]).toEqual([1, 1, 1, 1]);
  expect([await ranIn('a'), await ranIn('b', 'a')]).toEqual([0, 0]);
});

scenario('nothing is reused across tenants, commands, variables, numbers of cores, weaker quorums, or without `cache`', async (grid) => {
  await grid.addDevice('second');
  await grid.run('1');
  expect((await grid.run('1', {}, 'other')).ran).toEqual(['1']);
  for (const fields of [{ run: ['other', '{index}'] }, { env: { MODE: 'fast' } }, { cache: false }, { constraints: { arch: ['x64'] } }]) {
    expect((await grid.run('1', fields)).ran).toEqual(['1']);
  }
  expect((await grid.run('1', { resources: { cores: 2 } })).ran).toEqual(['1']);
  expect((await grid.run('1', { resources: { cores: 0.5 } })).ran).toEqual([]);
  expect((await grid.run('1', { quorum: 2 })).ran).toEqual(['1', '1']);
  expect((await grid.run('1', { quorum: 2 })).ran).toEqual([]);
});

scenario('a shard that could see its position is reused only at that position', async (grid) => {
  await grid.run('1-2', { cache: false });
  expect((await grid.run('1,3')).ran).toEqual(['3']);
  expect((await grid.run('2,4')).ran).toEqual(['2', '4']);
  const seeded = { env: { SEED: '{shard}' } };
  await grid.run('1-2', seeded);
  expect((await grid.run('2,1', seeded)).ran).toEqual(['1', '2']);
  expect((await grid.run('1,2', seeded)).ran).toEqual([]);
});

scenario('a failed shard runs again, and a retry keeps the reused results', async (grid) => {
  const first = await grid.run('2');
  grid.broken.add('1');
  const failed = await grid.run('1-2');
  expect(failed.summary).toMatchObject({ state: 'failed', reused: 1 });
  grid.broken.clear();
  const retried = await grid.retry(failed.id);
  expect(retried).toMatchObject({ ran: ['1'], outputs: ['result 1', 'result 2'], summary: { state: 'done' } });
  expect(retried.receipts[1]?.leaf.reusedFrom).toEqual({ job: first.id, shard: 0 });
});

scenario('the results of a revoked device are not reused', async (grid, stage) => {
  await grid.run('1');
  await grid.store.setDeviceState(grid.first.id, null, 'revoked', stage.host.clock.wall());
  const [session] = await Promise.all([grid.refs.devices.find(grid.first.id, { timeoutMs: 1_000 }), stage.host.settle()]);
  session?.revoke();
  await grid.addDevice('second');
  expect((await grid.run('1')).ran).toEqual(['1']);
});

it.each([
  [{ shards: { array: '1-2' } }, false],
  [{ shards: { array: '1-2' }, cache: false }, true],
  [{ shards: { count: 2 } }, true],
  [{ shards: { array: '1-2' }, run: 'echo $CORPGRID_SHARDS' }, true],
])('a shard of %j gets its position: %s', (fields, isSet) => {
  expect('CORPGRID_SHARD' in shardCommandOf(specOf(fields), 0, null).env).toBe(isSet);
});

it('refuses `cache` for a module and for too many shards', () => {
  const module = { sha256: 'a'.repeat(64), size: 1 };
  expect(() => specOf({ run: undefined, kind: 'wasm', module, shards: { count: 1 } })).toThrow('only the results of a command');
  expect(() => specOf({ shards: { count: 100_001 } })).toThrow('at most 100000 shards');
});

scenario('a job that reused nothing says why', async (grid, stage) => {
  const workdir = (files: Record<string, string>) => ({ bundles: [{ object: grid.objects.keep(fileSetOf(files)) }] });
  async function why(array: string, fields: object) {
    const job = await grid.store.findJob((await grid.run(array, fields)).id);
    return job && whyNotReused(grid, job, stage.host.clock.wall());
  }
  const edited = workdir({ 'main.py': 'new', 'notes.txt': '' });
  expect(await why('1', workdir({ 'main.py': 'old', gone: '' }))).toBe('no earlier job has this command');
  expect(await why('1', edited)).toMatch(/^since job \S+, main.py changed, notes.txt was added, gone was removed$/);
  expect(await why('1-2', edited)).toBeNull();
  expect(await why('3', edited)).toMatch(/same command and files, but it has no usable result for the inputs/);
  expect(await why('1', { ...edited, constraints: { excludeDevices: ['dev-0000000099'] } })).toMatch(/other cores, GPUs or machines$/);
  expect(await why('1', { ...edited, env: { A: '1' } })).toMatch(/, the variables changed$/);
});

scenario('takes no result of a job that is marked as unreliable, with the cache or in a retry', async (grid) => {
  grid.broken.add('2');
  const { id } = await grid.run('1-2');
  grid.broken.clear();
  const findJob = grid.store.findJob.bind(grid.store);
  vi.spyOn(grid.store, 'findJob').mockImplementation(async (job) => {
    const row = await findJob(job);
    return row && { ...row, isUnreliable: true };
  });
  expect((await grid.run('1-1')).ran).toEqual(['1']);
  const { ran, summary } = await grid.retry(id);
  expect(summary.warnings).toEqual([{ code: 'unreliable', text: expect.stringContaining(`no result of job ${id} is kept`) }]);
  expect(ran).toEqual(['1', '2']);
});

/** A job of two shards that has called the model `m`, and of which the second has failed. */
async function afterCallingModel(grid: Awaited<ReturnType<typeof sceneOf>>) {
  await grid.addDevice('caller', { access: { hosts: [], folders: [], encryptionKey: createRecipient().publicKey } });
  const found = { model: { name: 'm', sha256: 'a', size: 1, contextSize: 512 }, settings: DEFAULT_SETTINGS };
  const findModel = vi.spyOn(grid.services, 'findModel').mockResolvedValue(found);
  const run = (array: string) => grid.run(array, { network: { grid: true } });
  grid.broken.add('2');
  const { id } = await run('1-2');
  grid.broken.clear();
  const change = (model: object, settings: object = {}) =>
    findModel.mockResolvedValue({ model: { ...found.model, ...model }, settings: { ...DEFAULT_SETTINGS, ...settings } });
  return { id, run, change, found, findModel, record: () => grid.store.addCalledModels(id, [calledModel('m', found)]) };
}

for (const [what, model, settings, ran] of [
  ['the same model', {}, { keepLoaded: true, aliases: ['n'] }, []],
  ['a replaced model', { sha256: 'b' }, {}, ['1']],
  ['a model with another context', { contextSize: 64 }, {}, ['1']],
  ['a model with another system prompt', {}, { system: 'Be brief.' }, ['1']],
] as const)
  scenario(`the cache runs ${ran.length} shards again for ${what}`, async (grid) => {
    const { run, change, record } = await afterCallingModel(grid);
    await record();
    // This job calls no model itself, but passes the result on.
    const second = await run('1-1');
    expect([second.ran, (await grid.store.findJob(second.id))?.calledModels?.length]).toEqual([[], 1]);
    change(model, settings);
    expect((await run('1-1')).ran).toEqual(ran);
  });

scenario('the cache takes no result of a model whose weights the grid cannot identify', async (grid) => {
  const { run, found, findModel, record } = await afterCallingModel(grid);
  await record();
  findModel.mockResolvedValue({ ...found, hasUnidentifiedWeights: true });
  expect((await run('1-1')).ran).toEqual(['1']);
});

scenario('the cache takes no result of a job whose models are unknown', async (grid) => {
  expect((await (await afterCallingModel(grid)).run('1-1')).ran).toEqual(['1']);
});

scenario('the cache takes no result of a job that has missed a model', async (grid) => {
  const { id, run, record } = await afterCallingModel(grid);
  await record();
  await grid.store.addCalledModels(id, [MISSING_MODEL]);
  expect((await run('1-1')).ran).toEqual(['1']);
});

scenario('a retry keeps the answers of a model with other settings, but not those of a replaced one', async (grid) => {
  const { id, change, record } = await afterCallingModel(grid);
  await record();
  change({ contextSize: 4096 });
  const kept = await grid.retry(id);
  expect([kept.ran, (await grid.store.findJob(kept.id))?.calledModels?.length]).toEqual([['2'], 1]);
  change({ sha256: 'b' });
  const { ran, summary } = await grid.retry(id);
  expect([ran, summary.warnings]).toMatchObject([['1', '2'], [{ text: expect.stringContaining('the model m was replaced') }]]);
});
