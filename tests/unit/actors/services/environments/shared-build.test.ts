import { expect, it } from 'vitest';

import { buildSpec, isOutdated } from '#actors/services/environments/build-job.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { MIB } from '#contract/primitives.ts';
import type { DeviceRow } from '#store/rows.ts';
import { withSystem } from '#tests/support/actors.ts';
import { simulatedGrid } from '#tests/support/simulated-grid.ts';

const environment = { conda: ['numpy'] };
const specOf = (fields: object) => JobSpec.parse({ version: 1, name: 'test', run: ['work'], shards: { count: 1 }, environment, ...fields });

it('a job does not wait behind the stricter constraints or the lower priority of the job that started the build', () =>
  withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    const ids: string[] = [];
    /** The grid has no builder, so every build stays pending. */
    async function awaitedBuilds(fields: object) {
      const id = `6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e${10 + ids.length}`;
      ids.push(id);
      await grid.jobService.submit({ id, spec: specOf(fields) }, { tenant: 'default', name: 'test', role: 'submitter' });
      await stage.host.advance(30_000);
      const jobs = await Promise.all(ids.map((each) => grid.store.findJob(each)));
      return jobs.map((job) => job?.spec.environmentBuild?.job ?? '');
    }
    const [first] = await awaitedBuilds({});
    expect(await awaitedBuilds({ priority: -1, constraints: { sites: ['far'] } })).toEqual([first, first]);
    const [, , second = ''] = await awaitedBuilds({ constraints: { owner: 'any' } });
    expect((await grid.store.findJob(second))?.spec).toMatchObject({ priority: 0, constraints: { owner: 'any', power: 'mains' } });
    const [, , , third = ''] = await awaitedBuilds({ priority: 5 });
    expect((await grid.store.findJob(third))?.spec).toMatchObject({ priority: 5, constraints: { owner: 'any', power: 'mains' } });
    expect(await awaitedBuilds({ priority: 3, constraints: { owner: 'any' } })).toEqual([third, third, third, third, third]);
    for (const replaced of [first ?? '', second]) expect(await grid.store.findJob(replaced)).toMatchObject({ state: 'cancelled' });
    await grid.close();
  }));

it('a job does not keep waiting for its own build when another one has delivered the environment', () =>
  withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    async function submit(id: string, priority: number) {
      await grid.jobService.submit({ id, spec: specOf({ priority }) }, { tenant: 'default', name: 'test', role: 'submitter' });
      await stage.host.advance(30_000);
      return (await grid.store.findJob(id))?.spec.environmentBuild ?? expect.unreachable();
    }
    const id = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e10';
    const [own, other] = [await submit(id, 0), await submit('6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e11', 5)];
    expect(other.job).not.toBe(own.job);
    const archive = await grid.objects.put(Buffer.from('archive'));
    const built = { id: archive.sha256, archive, platform: 'linux-x64', layout: 'prefix' } as const;
    await grid.store.completeEnvironment(other.environment, other.job, built, 'dev-0000000001');
    await stage.host.advance(30_000);
    expect(await grid.store.findJob(id)).toMatchObject({
      state: 'running',
      spec: { builtEnvironment: built, environmentBuild: { ...other, builder: 'dev-0000000001' } },
    });
    await grid.close();
  }));

it.each([
  ['an x64 builder is added', { arch: ['arm64'] }, [], ['linux-x64'], { arch: undefined, memoryMiB: 4_096 }],
  ['the ARM builder is removed', { arch: ['arm64'] }, ['linux-arm64', 'linux-x64'], ['linux-x64'], { arch: undefined, memoryMiB: 4_096 }],
  ['a Mac becomes the only builder', { os: 'macos', arch: ['arm64'] }, [], ['darwin-arm64'], { arch: ['arm64'], memoryMiB: 4_096 }],
  ['a smaller builder replaces a large one', {}, ['linux-x64'], ['linux-x64-3900'], { arch: ['x64'], memoryMiB: 2_876 }],
])('a job does not wait forever for a build that no builder can take after %s', (_, constraints, before, after, expected) =>
  withSystem(async (stage) => {
    const grid = await simulatedGrid(stage);
    const id = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e10';
    /** They run no commands, so every build stays pending. */
    async function setBuilders(names: string[]) {
      const earlier = await grid.store.listDevices();
      const added = [];
      for (const name of names) {
        const [os, arch, mib = 64_000] = name.split('-') as ['linux', 'x64', string?];
        const machine = { os, arch, memoryBytes: Number(mib) * MIB, features: os === 'linux' ? ['cross-builds'] : [] };
        added.push(await grid.addDevice(`${name}-${earlier.length}`, () => 'fails', machine));
      }
      await stage.host.advance(15_000);
      for (const device of earlier) await grid.store.changeDevices([device.id], { builder: false });
      for (const device of added) await grid.store.changeDevices([device.id], { builder: true });
    }
    async function awaitedBuild() {
      await stage.host.advance(30_000);
      return (await grid.store.findJob((await grid.store.findJob(id))?.spec.environmentBuild?.job ?? '')) ?? expect.unreachable();
    }
    await setBuilders(before);
    const spec = specOf({ constraints, limits: { memoryMiB: 8_192 } });
    await grid.jobService.submit({ id, spec }, { tenant: 'default', name: 'test', role: 'submitter' });
    const first = await awaitedBuild();
    await setBuilders(after);
    const second = await awaitedBuild();
    expect(second.id).not.toBe(first.id);
    expect({ arch: second.spec.constraints?.arch, memoryMiB: second.spec.limits.memoryMiB }).toEqual(expected);
    expect((await awaitedBuild()).id).toBe(second.id);
    await grid.close();
  }),
);

it.each([
  [3_900, 2_876],
  [2_500, 2_048],
  [64_000, 4_096],
])('the build for a large job fits a builder with %i MiB', (totalMiB, memoryMiB) => {
  const deviceOf = (builder: boolean, mib: number) =>
    ({ builder, state: 'present', capabilities: { os: 'linux', arch: 'x64', memoryBytes: mib * MIB } }) as DeviceRow;
  const devices = [deviceOf(true, totalMiB), deviceOf(false, 128_000)];
  const build = buildSpec({ request: environment, platform: 'linux-x64' }, [specOf({ limits: { memoryMiB: 100_000 } })], devices);
  expect(build.limits.memoryMiB).toBe(memoryMiB);
});

it('a small ARM builder gets builds of its own size, and does not replace one that an x64 builder can take', () => {
  const builderOf = (arch: string, mib: number) =>
    ({ builder: true, capabilities: { os: 'linux', arch, memoryBytes: mib * MIB, features: ['cross-builds'] } }) as DeviceRow;
  const builders = [builderOf('x64', 64_000), builderOf('arm64', 3_900)];
  const plan = (devices: DeviceRow[]) =>
    buildSpec({ request: environment, platform: 'linux-arm64' }, [specOf({ limits: { memoryMiB: 8_192 } })], devices);
  expect(plan(builders).limits.memoryMiB).toBe(2_876);
  expect(isOutdated(plan(builders.slice(0, 1)), builders)).toBe(false);
});
