import { describe, expect, it } from 'vitest';

import { withSystem } from '#tests/support/actors.ts';

import { heldDevice, setUp, uuid, WHOLE } from '../generation/scene.ts';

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
