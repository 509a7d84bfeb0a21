import { describe, expect, it } from 'vitest';

import { withSystem } from '#tests/support/actors.ts';

import { heldDevice, REQUEST, setUp, uuid, WHOLE } from '../generation/scene.ts';

const LATER = { priority: -1 };

describe('a preemptible generation', () => {
  it('yields its slot to a non-preemptible one of the same key, and resumes after its last token', async () => {
    await withSystem(async (stage) => {
      const device = heldDevice(stage, 'a');
      const play = await setUp(stage, [device], 1);
      const retrying = play.ask(1, 'key', {}, LATER);
      await stage.host.settle();
      device.emit(2);
      const hurried = play.ask(2);
      await stage.host.settle();
      expect(device.cancelled).toEqual([uuid(1)]);
      device.emit(6);
      device.end();
      await stage.host.settle();
      expect(hurried.text).toBe(WHOLE);
      device.emit(4);
      device.end();
      await stage.host.settle();
      expect(retrying.text).toBe(WHOLE);
    });
  });

  it('is served only when nothing else waits, and preempts nothing', async () => {
    await withSystem(async (stage) => {
      const device = heldDevice(stage, 'a');
      const play = await setUp(stage, [device], 1);
      play.ask(1, 'a');
      await stage.host.settle();
      play.ask(2, 'b', {}, LATER);
      await stage.host.settle();
      play.ask(3, 'a');
      play.ask(4, 'c');
      await stage.host.settle();
      expect(device.cancelled).toEqual([uuid(1)]);
      for (let n = 0; n < 4; n++) {
        device.end();
        await stage.host.settle();
      }
      const order = device.asked.map(({ generation }) => generation);
      expect(order.indexOf(uuid(2))).toBe(order.length - 1);
      expect(order).toContain(uuid(3));
      expect(order).toContain(uuid(4));
    });
  });

  it('neither preempts nor loads another replica if it is an audit', async () => {
    await withSystem(async (stage) => {
      const [device, spare] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [device], 2);
      play.pool.offered({ device: 'b', ref: spare.ref, capacity: 2 });
      const client = play.ask(1, 'client');
      const batch = play.ask(2, 'client', {}, LATER);
      await stage.host.settle();
      const audit = play.ask(3, 'audits', {}, { ...LATER, readyOnly: true });
      await stage.host.advance(14_000);
      expect([client.devices, batch.devices, audit.devices]).toEqual([['a'], ['a'], []]);
      device.end();
      await stage.host.settle();
      expect([audit.devices, device.cancelled, spare.asked]).toEqual([['a'], [], []]);
    });
  });

  it('leaves a replica to a batch for a minute if it is an audit, which counts its earlier wait', async () => {
    await withSystem(async (stage) => {
      const device = heldDevice(stage, 'a');
      const play = await setUp(stage, [device], 4);
      const line = { ...LATER, lane: { id: 'lane', batch: { id: 'batch', lines: 2 }, hasNext: () => false } };
      play.ask(1, 'client', {}, line);
      await stage.host.settle();
      const early = play.ask(2, 'audits', {}, { ...LATER, readyOnly: true });
      await stage.host.settle();
      expect(early.devices).toEqual([]);
      device.end();
      await stage.host.advance(1_000);
      expect(early.devices).toEqual(['a']);
      play.ask(3, 'client', {}, line);
      await stage.host.settle();
      const late = play.ask(4, 'audits', {}, { ...LATER, readyOnly: true, waitedMs: 60_000 });
      await stage.host.settle();
      expect(late.devices).toEqual(['a']);
    });
  });

  it('leaves the last long prompt of a batch to the replica that has nothing to read', async () => {
    await withSystem(async (stage) => {
      const [a, b] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [a, b], 2);
      async function line(n: number, length: number) {
        const lane = { id: `lane ${n}`, batch: { id: 'batch', lines: 9 }, hasNext: () => false };
        const prompt = String(n).repeat(length);
        const asked = play.ask(n, 'client', {}, { ...LATER, lane, work: { request: { ...REQUEST, prompt } } });
        await stage.host.settle();
        return asked;
      }
      for (let n = 1; n <= 4; n++) await line(n, 1);
      const [first, second] = [await line(5, 4_000), await line(6, 4_000)];
      for (const { owner, generation } of [a.asked[0], a.asked[1], b.asked[0]]) {
        owner.ended({ generation, outcome: 'length', promptTokens: 3, completionTokens: 0, retryable: false });
        await stage.host.settle();
      }
      expect([first.devices, second.devices]).toEqual([['a'], ['b']]);
    });
  });

  it('does not use up its key’s turn among non-preemptible requests', async () => {
    await withSystem(async (stage) => {
      const device = heldDevice(stage, 'a');
      const play = await setUp(stage, [device], 1);
      for (let n = 1; n <= 5; n++) {
        play.ask(n, 'night', {}, LATER);
        await stage.host.settle();
        device.emit(6);
        device.end();
        await stage.host.settle();
      }
      // Both wait behind a third, and only one of them was served before.
      play.ask(10, 'other');
      await stage.host.settle();
      play.ask(11, 'night');
      play.ask(12, 'day');
      await stage.host.settle();
      device.end();
      await stage.host.settle();
      expect(device.asked.map(({ generation }) => generation)).toContain(uuid(11));
    });
  });
});
