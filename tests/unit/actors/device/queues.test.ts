import { expect, it } from 'vitest';

import type { FromAgent } from '#contract/agent/agent-link.ts';
import { withSystem } from '#tests/support/actors.ts';

import { anybody, session } from './scene.ts';

const held = [1, 2, 3].map((seq) => ({ fence: { epoch: 1, seq }, job: 'job', index: seq }));
const fences = held.map(({ fence }) => fence);
const from = (message: FromAgent) => ({ message, consumed() {} });

it('releases a queued attempt only if placement asked for it and the agent confirms', () =>
  withSystem(async (stage) => {
    const { device, sent, ended } = session(stage, { held });
    device.reclaim(fences.slice(1));
    await stage.host.settle();
    expect([sent.at(-1), ended]).toEqual([{ type: 'reclaim', fences: fences.slice(1) }, []]);
    device.fromAgent(from({ type: 'reclaimed', fences: [fences[0], fences[2]] }));
    device.fromAgent(from({ type: 'reclaimed', fences: [fences[1]] }));
    await stage.host.settle();
    expect(ended).toMatchObject([{ index: 3, event: 'released' }]);
  }));

it.each([
  ['one upload per slot', [1, 1, 1], [1, 2]],
  ['2 GiB of uploads', [1.5, 1, 0.5].map((gib) => gib * 2 ** 30), [1, 3]],
])('frees the slot of an attempt before its upload, for at most %s', (_name, sizes, expected) =>
  withSystem(async (stage) => {
    const vacated: number[] = [];
    const placement = anybody({ vacated: (message) => vacated.push(...message.fences.map(({ seq }) => seq)) });
    const { device } = session(stage, { held, placement, has: { kinds: ['wasm'], slots: 2 } });
    for (const [n, { fence, job, index }] of held.entries())
      device.fromAgent(from({ type: 'offer', fence, job, shard: index, output: { sha256: 'a'.repeat(64), size: sizes[n] } }));
    await stage.host.settle();
    expect(vacated).toEqual(expected);
  }),
);
