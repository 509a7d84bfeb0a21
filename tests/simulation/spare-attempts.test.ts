import { expect, it, vi } from 'vitest';

import { resultTimeoutMs, type AttemptSpec } from '#contract/agent/agent-link.ts';
import { withSystem } from '#tests/support/actors.ts';
import type { Answer } from '#tests/support/simulated-device.ts';
import { simulatedGrid } from '#tests/support/simulated-grid.ts';

const JOB = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90';
const NEXT = '0f6d1c52-3b7a-4c55-8a44-5d1f0c9b7e21';
const LIMITS = { memoryMiB: 1, timeoutSeconds: 1, outputMiB: 1 };

it('does not blame a machine whose attempt was stopped because another was faster', async () => {
  await withSystem(async (stage) => {
    const { host } = stage;
    const grid = await simulatedGrid(stage);
    const given: { command: AttemptSpec; device: Parameters<Answer>[1] }[] = [];
    const thinks: Answer = (command, device) => {
      given.push({ command, device });
      return null;
    };
    const pass = async (ms: number): Promise<void> => {
      for (let passed = 0; passed < ms; passed += 1_000) {
        for (const device of grid.devices) device.send({ type: 'beat', load: 0, memoryFreeBytes: 0, running: 1 });
        await host.advance(1_000);
      }
    };
    for (const name of ['aa', 'bb']) await grid.addDevice(name, thinks);
    await grid.submit(JOB, 1, 1, { changes: { limits: LIMITS } });
    // The first one takes too long, and a second one is asked.
    await pass(resultTimeoutMs(LIMITS) + 2_000);
    const [late, spare] = given;
    if (late === undefined || spare === undefined) throw new Error('two attempts were expected');
    late.device.send(late.device.vote(late.command, new TextEncoder().encode('the result')));
    await pass(20_000);
    expect(await grid.store.findJob(JOB)).toMatchObject({ state: 'done' });
    expect(await grid.store.historyOf(JOB, { index: null, limit: 10, trouble: true })).toEqual([]);
    const [ended] = await grid.store.historyOf(JOB, { index: null, limit: 1, trouble: false });
    expect(ended).toMatchObject({ device: spare.device.id, event: 'released', reason: 'its shard was settled without it' });
    await grid.close();
  });
});

it('gives no machine a shard that was accepted while its lease was in flight', async () => {
  await withSystem(async (stage) => {
    const { host } = stage;
    const grid = await simulatedGrid(stage);
    const given: AttemptSpec[] = [];
    const first = await grid.addDevice('aa', (command) => {
      given.push(command);
      return command.job === JOB ? null : { output: new TextEncoder().encode('next') };
    });
    await grid.submit(JOB, 2, 1, { changes: { limits: LIMITS } });
    await host.advance(1_000);
    const [settled, open] = given;
    if (settled === undefined || open === undefined) throw new Error('two attempts were expected');

    const claim = grid.store.claim.bind(grid.store);
    const delivery = Promise.withResolvers<void>();
    vi.spyOn(grid.store, 'claim').mockImplementation(async (request) => {
      const leases = await claim(request);
      if (leases.length > 0) await delivery.promise;
      return leases;
    });
    for (const { fence, job, shard } of [settled, open])
      grid.refs.jobs.attempt({ job, index: shard, fence, event: 'suspect', reason: 'its socket was lost' });
    const asked: string[] = [];
    await grid.addDevice('bb', ({ job, shard }) => {
      asked.push(`${job} ${shard}`);
      return job === JOB ? null : { output: new TextEncoder().encode('next') };
    });
    await host.advance(1_000);
    expect(await grid.store.attemptsOf(JOB, null)).toHaveLength(4);
    first.send(first.vote(settled, new TextEncoder().encode('the result')));
    await host.advance(100);
    delivery.resolve();
    await host.advance(1_000);
    expect(asked).toEqual([`${JOB} ${open.shard}`]);

    // Each machine has a slot left for it.
    await grid.submit(NEXT, 1, 2);
    await host.advance(1_000);
    expect(await grid.store.findJob(NEXT)).toMatchObject({ state: 'done' });
    await grid.close();
  });
});
