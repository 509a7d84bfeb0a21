import { expect, it } from 'vitest';

import { withEnvironmentNotes } from '#actors/job/evidence/environment-notes.ts';
import { LAYOUT_FEATURES } from '#contract/environments/built-environment.ts';
import { CROSS_BUILDS, ENVIRONMENT_BUILDS } from '#contract/environments/environment-request.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { environmentsIn } from '#contract/receipts/environment-notes.ts';
import { verifyReceipt } from '#contract/receipts/verify-receipt.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { forgedArchive } from '#tests/support/environments.ts';
import { simulatedGrid } from '#tests/support/simulated-grid.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

/** Jobs for several operating systems, on the real actors. */

const FEATURES = [ENVIRONMENT_BUILDS, LAYOUT_FEATURES.prefix];
const SUBMITTER = { tenant: 'default', name: 'test', role: 'submitter' } as const;
const ANY = { constraints: { os: 'any' } };
const SIX = { environment: { conda: ['six'] } };

const archiveOf = (platform: string) => forgedArchive([{ layout: 'prefix', platform, variables: {} }], []);

/** Windows prints other line endings, and has no form of uvloop. */
async function sceneOf(stage: Stage) {
  const grid = await simulatedGrid(stage);
  const runs = new Set<string>();
  let jobs = 0;
  async function submit(fields: object): Promise<string> {
    const id = `6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e${10 + jobs++}`;
    const spec = JobSpec.parse({ version: 1, name: 'test', run: ['work'], shards: { count: 8 }, ...fields });
    await grid.jobService.submit({ id, spec }, SUBMITTER);
    await stage.host.advance(15_000);
    return id;
  }
  return {
    ...grid,
    runs,
    submit,
    async add(name: string, os: 'linux' | 'win32', features = [...FEATURES, CROSS_BUILDS]) {
      const device = await grid.addDevice(
        name,
        ({ process }) => {
          const { build, environment } = process ?? {};
          if (build?.platform === 'win32-x64' && build.request.pip?.includes('uvloop') === true) return 'fails';
          if (build !== undefined) return { output: archiveOf(build.platform).bytes };
          runs.add(`${os} ${environment?.id}`);
          return { output: Buffer.from(os === 'linux' ? 'result\n' : 'result\r\n') };
        },
        { os, kinds: ['process'], memoryBytes: 8e9, features },
      );
      await grid.store.changeDevices([device.id], { builder: os === 'linux' });
      await stage.host.advance(15_000);
      return device;
    },
    async ended(id: string) {
      // The coordinator decompresses an archive's manifest in Node's thread pool, which virtual time does not wait for.
      await waitUntil('the job has ended', async () => {
        await stage.host.advance(1_000);
        return !['queued', 'running'].includes((await grid.jobService.summary(id, null)).state);
      });
      return grid.jobService.summary(id, null);
    },
  };
}

function onGrid(play: (grid: Awaited<ReturnType<typeof sceneOf>>, stage: Stage) => Promise<void>) {
  return withSystem(async (stage) => {
    const grid = await sceneOf(stage);
    await play(grid, stage);
    await grid.close();
  });
}

it('each machine of a mixed fleet gets the environment of its own platform', () =>
  onGrid(async (grid) => {
    await grid.add('linux', 'linux');
    const windows = await grid.add('windows', 'win32');
    const id = await grid.submit({ ...ANY, ...SIX });
    expect((await grid.ended(id)).state).toBe('done');
    expect([...grid.runs].sort()).toEqual([`linux ${archiveOf('linux-x64').id}`, `win32 ${archiveOf('win32-x64').id}`]);

    const receipts = (await Array.fromAsync(await withEnvironmentNotes(grid.jobService, grid.store).receipts(id, null, null))).flat();
    expect(receipts).toHaveLength(8);
    for (const receipt of receipts) {
      const platform = receipt.leaf.votes[0]?.device === windows.id ? 'win32-x64' : 'linux-x64';
      expect(verifyReceipt(receipt, { sha256, verify }).ok).toBe(true);
      expect(environmentsIn(receipt, sha256)).toEqual([{ id: archiveOf(platform).id, platform }]);
      const { environment = '' } = receipt.manifest;
      const forged = { ...receipt.outputs, [environment]: btoa(JSON.stringify({ [platform]: '0'.repeat(64) })) };
      expect(environmentsIn({ ...receipt, outputs: forged }, sha256)).toEqual([{ id: environment }]);
    }
  }));

it('the build for Windows starts without a Windows device, on a builder that can do it', () =>
  onGrid(async (grid, stage) => {
    await grid.add('native', 'linux', FEATURES);
    const id = await grid.submit({ ...SIX, constraints: { os: 'windows' } });
    await stage.host.advance(5_000);
    expect((await grid.store.findJob(id))?.state).toBe('queued');
    await grid.add('cross', 'linux');
    await waitUntil('it is built', () => stage.host.advance(1_000).then(async () => (await grid.store.findJob(id))?.state === 'running'));
    await grid.add('windows', 'win32');
    expect((await grid.ended(id)).state).toBe('done');
    expect([...grid.runs]).toEqual([`win32 ${archiveOf('win32-x64').id}`]);
  }));

it('a platform whose build fails is named before a shard runs', () =>
  onGrid(async (grid) => {
    await grid.add('linux', 'linux');
    await grid.add('windows', 'win32');
    const fields = { ...ANY, environment: { pip: ['uvloop'] } };
    expect((await grid.ended(await grid.submit({ ...fields, constraints: { os: 'windows' } }))).state).toBe('failed');
    expect(grid.runs.size).toBe(0);
    const job = await grid.ended(await grid.submit(fields));
    expect(job).toMatchObject({ state: 'done', warning: expect.stringContaining('it does not run on win32-x64') });
    expect([...grid.runs]).toEqual([`linux ${archiveOf('linux-x64').id}`]);
  }));

it('an open job goes on without a platform whose build fails', () =>
  onGrid(async (grid, stage) => {
    await grid.add('linux', 'linux');
    const fields = { constraints: { os: ['linux', 'win32'] }, environment: { pip: ['uvloop'] } };
    const id = await grid.submit({ ...fields, shards: undefined, open: {} });
    await waitUntil('it has started', () => stage.host.advance(1_000).then(async () => (await grid.store.findJob(id))?.state !== 'queued'));
    expect(await grid.jobService.summary(id, null)).toMatchObject({ state: 'running', warning: expect.stringContaining('win32-x64') });
  }));

it('the worker of a released Python client stays on Linux', () =>
  onGrid(async (grid) => {
    await grid.add('linux', 'linux');
    await grid.add('windows', 'win32');
    const run = ['python', '-m', 'corpgrid._worker', '1024', 'data'];
    expect((await grid.ended(await grid.submit({ ...ANY, ...SIX, run }))).state).toBe('done');
    expect([...grid.runs]).toEqual([`linux ${archiveOf('linux-x64').id}`]);
  }));

it('a command stays on Linux by default, and says that Windows machines are idle', () =>
  onGrid(async (grid) => {
    await grid.add('windows', 'win32');
    const why = async (fields: object): Promise<string> => (await grid.jobService.why(await grid.submit(fields), null, null)).text;
    expect(await why({})).toContain('1 Windows device is idle, which `--os any` would use');
    for (const fields of [{ constraints: { os: 'linux' } }, { run: 'echo a' }, { mounts: ['data'] }, { resources: { cores: 99 } }]) {
      expect(await why(fields)).not.toContain('--os');
    }
    expect(grid.runs.size).toBe(0);
  }));

it('results that differ between platforms count against no device', () =>
  onGrid(async (grid) => {
    await grid.add('linux', 'linux');
    const windows = await grid.add('windows', 'win32');
    const stuck = await grid.ended(await grid.submit({ ...ANY, quorum: 2 }));
    expect([stuck.state, (await grid.store.findJob(stuck.id))?.reason]).toEqual([
      'failed',
      expect.stringContaining('differ between linux-x64 and win32-x64'),
    ]);

    await grid.add('second', 'linux');
    grid.runs.clear();
    expect((await grid.ended(await grid.submit({ ...ANY, quorum: 2 }))).state).toBe('done');
    expect(grid.runs).toContain('win32 undefined');
    const reputations = await grid.store.reputations({ device: windows.id });
    expect(reputations.filter(({ strikes, quarantine }) => strikes > 0 || quarantine !== null)).toEqual([]);
  }));
