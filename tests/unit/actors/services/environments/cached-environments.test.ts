import { expect, it } from 'vitest';

import { createEnvironmentService } from '#actors/services/environments/environment-service.ts';
import { PoolService } from '#actors/services/pools/pool-service.ts';
import { LAYOUT_FEATURES } from '#contract/environments/built-environment.ts';
import { ENVIRONMENT_BUILDS } from '#contract/environments/environment-request.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { forgedArchive } from '#tests/support/environments.ts';
import { simulatedGrid } from '#tests/support/simulated-grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const CAPABLE = {
  kinds: ['process' as const],
  memoryBytes: 8e9,
  features: [ENVIRONMENT_BUILDS, LAYOUT_FEATURES.prefix],
};
const SUBMITTER = { tenant: 'default', name: 'test', role: 'submitter' } as const;
const lockOf = (version: number) => ({
  version: 1,
  platform: 'linux-x64',
  conda: [{ channel: 'conda-forge', file: `noarch/six-${version}-0.conda` }],
});

/** Each build resolves to the next version of a package. */
async function sceneOf(stage: Stage) {
  const grid = await simulatedGrid(stage);
  const builds: string[] = [];
  const failingShards = new Set<number>();
  let jobs = 0;
  const newId = () => `6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e${10 + jobs++}`;
  async function submit(fields: object = {}): Promise<string> {
    const id = newId();
    const asked = { version: 1, name: 'test', run: ['work'], shards: { count: 1 }, environment: { conda: ['six'] }, ...fields };
    await grid.jobService.submit({ id, spec: JobSpec.parse(asked) }, SUBMITTER);
    await stage.host.advance(15_000);
    return id;
  }
  async function untilEnded(id: string) {
    // The coordinator decompresses an archive's manifest in Node's thread pool, which virtual time does not wait for.
    await waitUntil('the job has ended', async () => {
      await stage.host.advance(1_000);
      return !['queued', 'running'].includes((await grid.jobService.summary(id, null)).state);
    });
    return grid.jobService.summary(id, null);
  }
  return {
    ...grid,
    builds,
    failingShards,
    environments: createEnvironmentService(grid.services, grid.jobService, stage.host.clock),
    async addMachine(name: string, isBuilder: boolean) {
      const device = await grid.addDevice(
        name,
        ({ process, shard }) => {
          if (process?.build === undefined && failingShards.has(shard)) return 'fails';
          if (process?.build === undefined) return { output: Buffer.from('result') };
          const version = builds.push(name);
          const description = { layout: 'prefix', platform: 'linux-x64', variables: { SIX: String(version) } };
          return { output: forgedArchive([description], [], JSON.stringify(lockOf(version))).bytes };
        },
        CAPABLE,
      );
      await grid.store.changeDevices([device.id], { builder: isBuilder });
      return device;
    },
    async revoke(id: string) {
      await grid.store.setDeviceState(id, null, 'revoked', stage.host.clock.wall());
      const [session] = await Promise.all([grid.refs.devices.find(id, { timeoutMs: 1_000 }), stage.host.settle()]);
      session?.revoke();
    },
    submit,
    run: async (fields: object = {}) => untilEnded(await submit(fields)),
    retryFailed: async (id: string) => untilEnded((await grid.jobService.retry(id, newId(), SUBMITTER, true)).id),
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

scenario('later jobs do not get what a revoked builder built, also after its build job was deleted', async (grid) => {
  const first = await grid.addMachine('first', true);
  const second = await grid.addMachine('second', false);
  const { environment } = await grid.run();
  await grid.jobService.remove(environment?.build ?? '', null);
  expect(await grid.run()).toMatchObject({ state: 'done', environment });
  await grid.revoke(first.id);
  await grid.store.changeDevices([second.id], { builder: true });
  expect((await grid.run()).state).toBe('done');
  expect(grid.builds).toEqual(['first', 'second']);
  expect(await grid.environments.list(null)).toMatchObject([{ state: 'ready', builder: second.id }]);
});

scenario('the environment of `run --local` is built in the pools of its job, and shared only with them', async (grid, stage) => {
  const pools = new PoolService({ store: grid.store, devices: grid.refs.devices, clock: stage.host.clock });
  await grid.addMachine('outside', true);
  const { id } = await grid.addMachine('inside', true);
  await grid.store.changeDevices([id], { builder: false });
  await Promise.all([pools.create('a', ['default']).then(() => pools.add('a', [id])), stage.host.advance(1_000)]);
  await grid.run();
  const provide = (pool = 'a') =>
    grid.jobService.environment({ environment: { conda: ['six'] }, platform: 'linux-x64', pools: [pool] }, 'local', SUBMITTER);
  await expect(provide('typo')).rejects.toThrow('the pool typo does not exist');
  expect((await provide()).order).toBeUndefined();
  await stage.host.advance(15_000);
  expect(grid.builds).toEqual(['outside']);

  await grid.store.changeDevices([id], { builder: true });
  await stage.host.advance(15_000);
  const { build, order } = await provide();
  expect([grid.builds, order?.tenant]).toEqual([['outside', 'inside'], 'default']);
  expect((await grid.run({ constraints: { pools: ['a'] } })).environment?.build).toBe(build);
});

for (const source of ['its own build', 'the cache']) {
  scenario(`a retry keeps neither the environment of a revoked builder, from ${source}, nor the results computed in it`, async (grid) => {
    const first = await grid.addMachine('first', true);
    const second = await grid.addMachine('second', false);
    if (source === 'the cache') await grid.run();
    grid.failingShards.add(1);
    const failed = await grid.run({ shards: { count: 2 }, constraints: { excludeDevices: [first.id] } });
    const { id = '', build = '', hash } = failed.environment ?? {};
    await grid.environments.remove(id, null);
    await grid.jobService.remove(build, null);
    expect(await grid.retryFailed(failed.id)).toMatchObject({ state: 'failed', environment: { hash }, inherited: { shards: 1 } });
    await grid.revoke(first.id);
    await grid.store.changeDevices([second.id], { builder: true });
    grid.failingShards.clear();
    const retry = await grid.retryFailed(failed.id);
    expect([retry.state, retry.inherited]).toEqual(['done', undefined]);
    expect(await grid.environments.lockOfJob(retry.id, null)).toEqual(lockOf(2));
  });
}

for (const when of ['while it waits', 'just before its last result']) {
  scenario(`an open job fails if the builder of its environment is revoked ${when}`, async (grid, stage) => {
    const first = await grid.addMachine('first', true);
    await grid.run();
    const id = await grid.submit({ constraints: { excludeDevices: [first.id] } });
    await grid.revoke(first.id);
    if (when !== 'while it waits') await grid.addMachine('second', false);
    await stage.host.advance(10_000);
    expect(await grid.store.findJob(id)).toMatchObject({
      state: 'failed',
      reason: expect.stringContaining('was revoked since'),
    });
    expect(await grid.store.findManifest(id)).toBeNull();
  });
}

scenario('the build of a revoked builder is not accepted later, when no job waited for it', async (grid, stage) => {
  const id = await grid.submit();
  await Promise.all([grid.jobService.control(id, 'cancel', null), stage.host.advance(1_000)]);
  const first = await grid.addMachine('first', true);
  await stage.host.advance(15_000);
  await grid.revoke(first.id);
  await grid.addMachine('second', true);
  expect((await grid.run()).state).toBe('done');
  expect(grid.builds).toEqual(['first', 'second']);
  await expect(grid.environments.lockOfJob(id, null)).rejects.toThrow('ended before its environment was built');
});

scenario('the lock of a job is that of the environment it ran in, not of a later build', async (grid) => {
  const { environments } = grid;
  await grid.addMachine('first', true);
  const earlier = await grid.run();
  const id = earlier.environment?.id ?? '';
  await environments.remove(id, 'default');
  await grid.run();
  expect(await environments.lock(id, 'default')).toEqual(lockOf(2));
  expect(await environments.lockOfJob(earlier.id, 'default')).toEqual(lockOf(1));
  await expect(environments.lockOfJob(earlier.id, 'other')).rejects.toMatchObject({ code: 'NOT_FOUND' });
  const plain = await grid.run({ environment: undefined });
  await expect(environments.lockOfJob(plain.id, null)).rejects.toThrow('asked for no environment');
});

scenario('only an admin deletes the environment of a model server', async (grid) => {
  const { environments } = grid;
  await grid.addMachine('first', true);
  const earlier = await grid.run();
  const id = earlier.environment?.id ?? '';
  const { spec } = await grid.store.findJob(earlier.id);
  await grid.store.saveModelServer({ order: { model: 'm', sha256: 'a'.repeat(64) }, spec, tenant: 'default', keyId: 'k', createdAt: 1 });
  await expect(environments.remove(id, 'default')).rejects.toMatchObject({ code: 'FORBIDDEN' });
  await environments.remove(id, null);
  expect(await environments.list(null)).toEqual([]);
});
