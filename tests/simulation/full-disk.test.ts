import { expect, it } from 'vitest';

import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { withSystem } from '#tests/support/actors.ts';
import { simulatedGrid } from '#tests/support/simulated-grid.ts';

const JOB = '6b5d3f0a-8f5e-4b0e-9f3e-2b1d6c7a8e90';
const OUTPUT = Buffer.alloc(5_000, 'result ');

it('a finished shard waits for a full disk beyond its time limit, and does not run again', () =>
  withSystem(async (stage) => {
    const { host } = stage;
    const grid = await simulatedGrid(stage);
    let hasRoom = false;
    grid.objects.hasRoom = async () => hasRoom;
    const commands: AttemptSpec[] = [];
    const device = await grid.addDevice('desk', (command) => (commands.push(command), null));
    await grid.submit(JOB, 1, 1);
    await host.advance(1_000);
    await grid.addDevice('spare', (command) => (commands.push(command), null));
    const command = commands[0] ?? expect.unreachable();
    const { bytes: _inline, ...vote } = device.vote(command, OUTPUT);
    for (let second = 0; second < 1_200; second++) {
      for (const each of grid.devices) each.send({ type: 'beat', load: 0, memoryFreeBytes: 1e9, running: 0 });
      if (second % 60 === 0) device.send({ type: 'offer', fence: command.fence, job: JOB, shard: 0, output: vote.output });
      await host.advance(1_000);
    }
    hasRoom = true;
    grid.objects.upload(OUTPUT, device.permits.at(-1)?.put ?? expect.unreachable());
    device.send(vote);
    await host.advance(1_000);
    expect(await grid.store.findJob(JOB)).toMatchObject({ state: 'done' });
    expect(commands).toHaveLength(1);
    await grid.close();
  }));
