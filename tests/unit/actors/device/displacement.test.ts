import { expect, it } from 'vitest';

import type { FromAgent } from '#contract/agent/agent-link.ts';
import { withSystem } from '#tests/support/actors.ts';

import { anybody, session } from './scene.ts';

const held = [1, 2].map((seq) => ({ fence: { epoch: 1, seq }, job: 'job', index: seq }));
const fences = held.map(({ fence }) => fence);
const from = (message: FromAgent) => ({ message, consumed() {} });

it('excuses only the release that it has ordered', () =>
  withSystem(async (stage) => {
    const { device, sent, ended } = session(stage, { held });
    await stage.host.settle();
    sent.length = 0;
    device.displace({ suspended: [], released: [fences[0]] });
    for (const { fence, job, index: shard } of held)
      device.fromAgent(from({ type: 'attemptReleased', fence, job, shard, reason: 'it made room for other work' }));
    await stage.host.settle();
    expect([sent.map(({ type }) => type), ended.map(({ event }) => event)]).toEqual([
      ['reclaim', 'displace'],
      ['released', 'failed'],
    ]);
  }));

it('frees the lease of a displaced attempt whose command has not arrived', () =>
  withSystem(async (stage) => {
    const freed: unknown[] = [];
    const { device } = session(stage, { placement: anybody({ freed: (message) => freed.push(message) }) });
    device.leased(held);
    device.displace({ suspended: [fences[1]], released: [] });
    await stage.host.settle();
    expect(freed).toMatchObject([{ fences: [fences[1]], outcome: 'none' }]);
  }));

it('tells placement the memory of an attempt when it has changed by more than a tenth', () =>
  withSystem(async (stage) => {
    const told: number[] = [];
    const { device } = session(stage, { held, placement: anybody({ progressed: ({ usedMiB }) => told.push(usedMiB) }) });
    for (const mib of [100, 110, 111, 100, 50])
      device.fromAgent(from({ type: 'attemptReport', fence: fences[0], logs: [], sample: { cores: 1, memoryBytes: mib * 2 ** 20 } }));
    await stage.host.settle();
    expect(told).toEqual([100, 111, 50]);
  }));
