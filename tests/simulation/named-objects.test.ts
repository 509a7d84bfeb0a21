import { describe, expect, it } from 'vitest';

import { PoolService } from '#actors/services/pools/pool-service.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import { Constraints } from '#contract/jobs/requirements.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';
import { simulatedGrid } from '#tests/support/simulated-grid.ts';

/** A device of the pool `sales` knows the hash of a stored object, and names it in an attempt of the tenant `sales`. */

const [JOB, EARLIER] = [1, 2].map((n) => `6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e9${n}`) as [string, string];
const PAYROLL = Buffer.alloc(5_000, 'payroll ');
const AGENT = {
  kinds: ['wasm' as const, 'process' as const],
};

async function sceneOf({ host, ...stage }: Stage) {
  const grid = await simulatedGrid({ host, ...stage });
  const pools = new PoolService({ store: grid.store, devices: grid.refs.devices, clock: host.clock });

  async function member(pool: string) {
    const commands: AttemptSpec[] = [];
    const device = await grid.addDevice(pool, (command) => (commands.push(command), null), AGENT);
    await Promise.all([pools.create(pool, ['*']).then(() => pools.add(pool, [device.id])), host.advance(1_000)]);
    /** Waits for the reply to an offer, and uploads if the device has the bytes. */
    async function answer(hasBytes: boolean): Promise<void> {
      await host.advance(100);
      const put = device.permits.at(-1)?.put;
      if (hasBytes && put !== undefined) grid.objects.upload(PAYROLL, put);
    }
    async function started(submitted: Promise<unknown>): Promise<AttemptSpec> {
      await submitted;
      await host.advance(1_000);
      return commands.at(-1) ?? expect.unreachable('no attempt has started');
    }
    const constraints = Constraints.parse({ pools: [pool] });
    const start = (id: string, tenant: string, changes = {}) =>
      started(grid.submit(id, 1, 1, { tenant, changes: { constraints, ...changes } }));
    async function vote(command: AttemptSpec, hasBytes: boolean, offers = true): Promise<void> {
      const { bytes: _inline, ...message } = device.vote(command, PAYROLL);
      if (offers) device.send({ type: 'offer', fence: command.fence, job: command.job, shard: 0, output: message.output });
      await answer(hasBytes);
      device.send(message);
      await host.advance(1_000);
    }
    return { device, constraints, answer, started, start, vote };
  }

  return { ...grid, host, member, sales: await member('sales') };
}
type Scene = Awaited<ReturnType<typeof sceneOf>>;

/** Each returns whether the job now refers to the object. */
const WAYS: Record<string, (scene: Scene, hasBytes: boolean) => Promise<boolean>> = {
  async 'an output'({ sales, store }, hasBytes) {
    await sales.vote(await sales.start(JOB, 'sales'), hasBytes);
    return (await store.findJob(JOB))?.state === 'done';
  },
  async 'a checkpoint'({ sales, store, host }, hasBytes) {
    const command = await sales.start(JOB, 'sales', { checkpoint: { everySeconds: 1 } });
    const message = { type: 'checkpoint', fence: command.fence, checkpoint: sales.device.vote(command, PAYROLL).output, steps: 1 } as const;
    sales.device.send({ ...message, event: 'offered' });
    await sales.answer(hasBytes);
    sales.device.send({ ...message, event: 'stored' });
    await host.advance(100);
    return (await store.checkpointsOf(JOB, 0)).length > 0;
  },
  async 'the files of a failed attempt'({ sales, store, host, jobService }, hasBytes) {
    const { device, constraints } = sales;
    const spec = JobSpec.parse({ version: 1, name: 'fails', shards: { count: 1 }, run: ['work'], outputs: ['*.log'], limits: { memoryMiB: 1 }, constraints }); // prettier-ignore
    const command = await sales.started(jobService.submit({ id: JOB, spec }, { tenant: 'sales', name: 'test', role: 'submitter' }));
    const [{ fence }, { output: files }] = [command, device.vote(command, PAYROLL)];
    device.send({ type: 'offerFailedFiles', fence, files });
    await sales.answer(hasBytes);
    device.send({ type: 'attemptReport', fence, logs: [], usage: { exitCode: 1, seconds: 1, peakMemoryBytes: 1 }, failedFiles: files });
    await host.advance(1_000);
    const [report = expect.unreachable('the report is lost')] = await store.attemptReports(JOB, { from: 0, to: 1 });
    return report.failedFiles !== undefined;
  },
};

/** The object is the output of a job of `owner` in another pool. */
function withOutputOf(owner: string, test: (scene: Scene) => Promise<void>): Promise<void> {
  return withSystem(async (stage) => {
    const scene = await sceneOf(stage);
    const finance = await scene.member('finance');
    await finance.vote(await finance.start(EARLIER, owner), true);
    expect((await scene.store.findJob(EARLIER))?.state).toBe('done');
    await test(scene);
    await scene.close();
  });
}

describe.each(Object.entries(WAYS))('a stored object that a device names as %s', (_way, name) => {
  it.each([
    ['another tenant', 'finance'],
    ['another pool', 'sales'],
  ])('is not taken from %s without an upload', (_whose, owner) =>
    withOutputOf(owner, async (scene) => expect(await name(scene, false)).toBe(false)),
  );

  it('is accepted after an upload', () => withOutputOf('finance', async (scene) => expect(await name(scene, true)).toBe(true)));
});

it.each([true, false])('a vote without an upload gives its tenant no object of another (offered: %s)', (offers) =>
  withOutputOf('finance', async ({ sales, store }) => {
    const command = await sales.start(JOB, 'sales');
    await sales.vote(command, false, offers);
    const hashes = [sales.device.vote(command, PAYROLL).output.sha256];
    expect([(await store.ownedObjects('finance', hashes)).size, (await store.ownedObjects('sales', hashes)).size]).toEqual([1, 0]);
  }),
);

it('an output is uploaded once for the jobs of one tenant with the same pools', () =>
  withSystem(async (stage) => {
    const scene = await sceneOf(stage);
    const { sales, store } = scene;
    for (const id of [EARLIER, JOB]) await sales.vote(await sales.start(id, 'sales'), true);
    expect(sales.device.permits.map(({ put }) => put !== undefined)).toEqual([true, false]);
    expect((await store.findJob(JOB))?.state).toBe('done');
    await scene.close();
  }));
