import { describe, expect, it } from 'vitest';

import { DeviceProtocol, type DeviceRef } from '#actors/device/device.protocol.ts';
import { defineActor, type Handlers } from '#runtime/actor/actor.ts';
import { type Stage, withSystem } from '#tests/support/actors.ts';

import { type End, heldDevice, REQUEST, setUp, uuid } from '../generation/scene.ts';

const HICCUP: Partial<End> = { outcome: 'failed', code: 'ENGINE', reason: 'hiccup', retryable: true };

/** A machine that starts to load the model and never finishes. */
function slowDevice({ system }: Stage): DeviceRef {
  const nothings = Object.fromEntries(DeviceProtocol.kinds.map((kind) => [kind, () => {}])) as unknown as Handlers<typeof DeviceProtocol>;
  const actor = defineActor({ protocol: DeviceProtocol, start: () => nothings });
  return system.spawn({ id: 'device-slow', actor, restart: 'temporary', args: undefined });
}

describe('a request that waits in the queue', () => {
  it('overtakes a request of its key that cannot use the idle machine', async () => {
    await withSystem(async (stage) => {
      const device = heldDevice(stage, 'a');
      const play = await setUp(stage, [device]);
      play.pool.offered({ device: 'slow', ref: slowDevice(stage), capacity: 4 });
      const moved = play.ask(1);
      await stage.host.settle();
      device.end(HICCUP);
      await stage.host.settle();
      const behind = [play.ask(2), play.ask(3)];
      await stage.host.settle();
      expect(moved.devices).toEqual(['a']);
      expect(behind.map(({ devices }) => devices)).toEqual([['a'], ['a']]);
    });
  });

  it('leaves the queue when its machine responds again', async () => {
    await withSystem(async (stage) => {
      const device = heldDevice(stage, 'a');
      const play = await setUp(stage, [device], 1);
      play.pool.offered({ device: 'slow', ref: slowDevice(stage), capacity: 1 });
      const { ref } = play.ask(1);
      await stage.host.settle();
      const [{ generation } = { generation: '' }] = device.asked;
      const waiting = async (): Promise<unknown> => (await stage.system.examine(play.pool, { timeoutMs: 1_000 })).state;
      ref.leave(generation);
      await stage.host.settle();
      expect(await waiting()).toMatchObject({ waiting: 1 });
      ref.back(generation);
      await stage.host.settle();
      expect(await waiting()).toMatchObject({ waiting: 0 });
    });
  });

  it('preempts nothing on a machine that it avoids', async () => {
    await withSystem(async (stage) => {
      const devices = ['a', 'b', 'c'].map((name) => heldDevice(stage, name));
      const play = await setUp(stage, devices, 1);
      const leaving = play.ask(1);
      play.ask(2, 'other');
      play.ask(3, 'third', {}, { priority: -1 });
      await stage.host.settle();
      for (const device of ['a', 'c']) play.pool.avoid({ device, on: true });
      leaving.ref.makeWay(uuid(1));
      await stage.host.settle();
      expect(devices.map(({ asked, cancelled }) => [asked.length, cancelled])).toEqual([1, 1, 1].map((once) => [once, []]));
    });
  });

  it('triggers a load on another machine as soon as the request before it has left', async () => {
    await withSystem(async (stage) => {
      const [device, other] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [device], 1);
      play.pool.offered({ device: 'b', ref: other.ref, capacity: 1 });
      play.ask(1);
      await stage.host.settle();
      const before = play.ask(2);
      const next = play.ask(3, 'key', {}, { notOn: ['a'] });
      await stage.host.settle();
      before.ref.cancel();
      await stage.host.settle();
      expect(next.devices).toEqual(['b']);
    });
  });

  it('is not starved by a new key', async () => {
    await withSystem(async (stage) => {
      const device = heldDevice(stage, 'a');
      const play = await setUp(stage, [device], 1);
      const answer = async (): Promise<void> => {
        device.emit(6);
        device.end();
        await stage.host.settle();
      };
      for (let n = 1; n <= 50; n++) {
        play.ask(n, 'old');
        await stage.host.settle();
        await answer();
      }
      play.ask(100, 'old');
      await stage.host.settle();
      for (let n = 200; n < 210; n++) play.ask(n, 'new');
      const old = play.ask(101, 'old');
      await stage.host.settle();
      for (let n = 0; n < 3; n++) await answer();
      expect(old.devices).toEqual(['a']);
    });
  });

  it('goes before a key whose long completions are still running', async () => {
    await withSystem(async (stage) => {
      const device = heldDevice(stage, 'a');
      const play = await setUp(stage, [device], 2);
      const sampling = { ...REQUEST.sampling, maxTokens: 1_000 };
      const many = { work: { request: { ...REQUEST, sampling } } };
      for (let n = 1; n <= 4; n++) play.ask(n, 'many', {}, many);
      await stage.host.settle();
      const [long] = device.asked;
      const first = play.ask(10, 'few');
      await stage.host.settle();
      expect(first.devices).toEqual(['a']);
      device.emit(6);
      device.end();
      await stage.host.settle();
      const tokens = Array.from({ length: 500 }, () => 100);
      long?.owner.tokens({ generation: long.generation, from: 0, tokens, text: '' });
      const next = play.ask(11, 'few');
      await stage.host.advance(1_000);
      expect(next.devices).toEqual(['a']);
    });
  });

  it('is admitted even if one key has filled the queue', async () => {
    await withSystem(async (stage) => {
      const play = await setUp(stage, [heldDevice(stage, 'a')], 1);
      const many = Array.from({ length: 4_098 }, (_, n) => play.ask(n + 1, 'many'));
      await stage.host.settle();
      expect(many.filter(({ result }) => result !== null)).toHaveLength(1);
      expect(many.at(-1)?.result).toContain('BUSY');
      const other = play.ask(5_000, 'other');
      await stage.host.settle();
      expect(other.result).toBeNull();
      expect(many.at(-2)?.result).toContain('BUSY');
    });
  });
});
