import { expect, it } from 'vitest';

import { calmGrid } from './worlds/calm-grid.ts';

const MINUTE = 60_000;
const LONG = { limits: { memoryMiB: 1, timeoutSeconds: 86_400, outputMiB: 1 } };

// Machines are connected to the two coordinators alternately.
it.each([[[1, 1]], [[3, 3]], [[7, 1]], [[8, 4, 8, 4]]])(
  'two people with endless work share machines of %j slots on two coordinators',
  async (slots) => {
    const machine = (n: number) => ({ capabilities: { slots: slots[n] ?? 0, cores: slots[n] ?? 0 } });
    const grid = await calmGrid(1, slots.length, () => 480 * MINUTE, machine, 2);
    const programs = () => grid.agents.flatMap((agent) => agent.programs);
    const running = (job: string) => programs().filter(({ command, state }) => command.job === job && state === 'running').length;
    const total = slots.reduce((a, b) => a + b);
    for (const agent of grid.agents) agent.start();
    await grid.host.advance(10_000);
    const first = grid.submit(200, LONG, 'default', 'ann');
    await grid.host.advance(MINUTE);
    expect(running(first)).toBe(total);

    const second = grid.submit(200, LONG, 'default', 'bob');
    await grid.host.advance(5 * MINUTE);
    expect([running(first), running(second)]).toEqual([total / 2, total / 2]);

    // Neither coordinator has taken more than was needed, or takes it back.
    await grid.host.advance(3 * MINUTE);
    expect(programs().reduce((sum, { suspensions }) => sum + suspensions, 0)).toBe(total / 2);
    await grid.end();
    expect(grid.violations.list).toEqual([]);
  },
);
