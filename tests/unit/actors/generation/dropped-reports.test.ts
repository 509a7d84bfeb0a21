import { describe, expect, it } from 'vitest';

import { OpenGenerations } from '#actors/device/models/open-generations.ts';
import { generationActor } from '#actors/generation/generation.actor.ts';
import type { ModelWork } from '#actors/generation/generation-work.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';

import { heldDevice, REQUEST, setUp, uuid } from './scene.ts';

const CAPACITY = generationActor.mailbox?.capacity ?? 0;
const DROPPED = 10;
const LONG: ModelWork = { request: { ...REQUEST, sampling: { ...REQUEST.sampling, maxTokens: 2 * CAPACITY } } };
const generation = uuid(1);

/** A completion whose device has reported more pieces at once than the generation's mailbox holds. */
async function overflow(stage: Stage, pieceAt: (position: number) => { from: number; tokens: number[] }) {
  const device = heldDevice(stage, 'a');
  const play = await setUp(stage, [device]);
  const asked = play.ask(1, 'key', {}, { work: LONG });
  await stage.host.settle();
  const relay = new OpenGenerations({
    allows: () => true,
    onUse() {},
    routeOf: () => undefined,
    watch: () => () => {},
    after() {},
    now: () => 0,
  });
  relay.add(generation, { owner: asked.ref, scope: { tenant: 'acme' } }, 'm');
  const report = (position: number): void => relay.report({ type: 'tokens', generation, text: 'x', ...pieceAt(position) });
  for (let position = 0; position < CAPACITY + DROPPED; position++) report(position);
  await stage.host.settle();
  expect(asked.text).toHaveLength(CAPACITY);
  async function end(): Promise<void> {
    const completionTokens = CAPACITY + DROPPED;
    relay.report({ type: 'generationEnded', generation, outcome: 'stop', promptTokens: 3, completionTokens, retryable: false });
    await stage.host.advance(2_000);
  }
  return { device, asked, report, end };
}

describe('a completion of which a full mailbox dropped a part', () => {
  it('resumes after the last token received, instead of succeeding without its last tokens', async () => {
    await withSystem(async (stage) => {
      const { device, asked, end } = await overflow(stage, (position) => ({ from: position, tokens: [position] }));
      await end();
      expect(asked.result).toBeNull();
      expect(device.asked.map(({ request }) => request.resume?.tokens.length)).toEqual([undefined, CAPACITY]);
    });
  });

  it('fails if its engine reports no tokens, instead of leaving out text in the middle', async () => {
    await withSystem(async (stage) => {
      const { device, asked, report, end } = await overflow(stage, () => ({ from: 0, tokens: [] }));
      report(CAPACITY + DROPPED);
      await end();
      expect(asked.result).toMatch(/^failed: MODEL_FAILED .*dropped a part of the output/);
      expect(asked.text).toHaveLength(CAPACITY);
      expect(device.cancelled).toEqual([generation]);
    });
  });
});
