import { describe, expect, it } from 'vitest';

import type { AnswersRef, FinishedAnswer } from '#actors/audit/answers.protocol.ts';
import { GridError } from '#runtime/errors.ts';
import { withSystem } from '#tests/support/actors.ts';

import { generateKeyPair, signedBy } from '../audit/signed-answers.ts';
import { heldDevice, LOST, REQUEST, setUp, uuid, WHOLE } from './scene.ts';

describe('a generation that moves', () => {
  it('resumes after the last token when its device is lost, and is counted once', async () => {
    await withSystem(async (stage) => {
      const [a, b] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [a, b]);
      const answer = play.ask(1);
      await stage.host.settle();
      a.emit(2);
      await stage.host.settle();
      a.end(LOST);
      await stage.host.settle();
      expect(b.asked).toHaveLength(1);
      expect(b.asked[0]?.generation).not.toBe(a.asked[0]?.generation);
      expect(b.asked[0]?.request.resume).toEqual({ tokens: [100, 101], textLength: 'one two'.length });
      // Later messages of the lost device are ignored.
      a.emit(3);
      b.emit(4);
      b.end();
      await stage.host.settle();
      expect(answer.text).toBe(WHOLE);
      expect(answer.devices).toEqual(['a', 'b']);
      expect(answer.result).toMatchObject({ finish: 'length', device: 'b', promptTokens: 3, completionTokens: 6 });
      expect(await play.usage()).toEqual({ requests: 1, completionTokens: 6 });
    });
  });

  it('stays with an engine that reports no tokens, and fails rather than repeat output', async () => {
    await withSystem(async (stage) => {
      const [a, b] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [a, b]);
      const answer = play.ask(1);
      await stage.host.settle();
      for (const text of ['one', ' two']) answer.ref.tokens({ generation: uuid(1), from: 0, tokens: [], text });
      play.pool.draining({ device: 'a', on: true });
      answer.ref.leave(uuid(1));
      await stage.host.settle();
      expect(b.asked).toHaveLength(0);
      a.end(LOST);
      await stage.host.settle();
      expect(answer.text).toBe('one two');
      expect(answer.result).toContain('its engine does not report tokens');
      expect(b.asked).toHaveLength(0);
      expect(await play.usage()).toEqual({ requests: 1, completionTokens: 2 });
    });
  });

  it('stays with such an engine if another device is found only after output has started', async () => {
    await withSystem(async (stage) => {
      const [a, b] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [a, b], 1);
      const [answer, other] = [play.ask(1), play.ask(2)];
      await stage.host.settle();
      answer.ref.leave(uuid(1));
      answer.ref.tokens({ generation: uuid(1), from: 0, tokens: [], text: 'one' });
      await stage.host.settle();
      b.end();
      await stage.host.settle();
      expect(other.result).not.toBeNull();
      a.end({ outcome: 'stop' });
      await stage.host.settle();
      expect(answer).toMatchObject({ text: 'one', devices: ['a'], result: { finish: 'stop' } });
    });
  });

  it('gives up after three moves, with a clear error and its usage', async () => {
    await withSystem(async (stage) => {
      const devices = ['a', 'b', 'c', 'd', 'e'].map((name) => heldDevice(stage, name));
      const play = await setUp(stage, devices);
      const answer = play.ask(1);
      for (const device of devices) {
        await stage.host.settle();
        device.emit(1);
        await stage.host.settle();
        device.end(LOST);
      }
      await stage.host.settle();
      expect(answer.result).toMatch(/^failed: MODEL_FAILED .*the device was lost/);
      expect(answer.devices).toEqual(['a', 'b', 'c', 'd']);
      expect(answer.text).toBe('one two three four');
      expect(await play.usage()).toEqual({ requests: 1, completionTokens: 4 });
      const [sum] = await play.store.usageSums({ tenant: null, apiKey: null, from: 0, to: Number.MAX_SAFE_INTEGER });
      expect(sum?.promptTokens).toBeGreaterThan(0);
    });
  });

  it('ends if it crashed an engine, and is not sent to the next replica', async () => {
    await withSystem(async (stage) => {
      const [a, b] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [a, b]);
      const answer = play.ask(1);
      await stage.host.settle();
      a.emit(2);
      a.end({ outcome: 'failed', code: 'HOST_LOST', reason: 'it stopped the inference engine', retryable: false });
      await stage.host.settle();
      expect(answer.result).toMatch(/^refused/);
      expect(b.asked).toEqual([]);
      expect(await play.usage()).toEqual({ requests: 1, completionTokens: 2 });
    });
  });

  it('ends at the second engine failure if no agent names it as the cause', async () => {
    await withSystem(async (stage) => {
      const devices = ['a', 'b', 'c'].map((name) => heldDevice(stage, name));
      const answer = (await setUp(stage, devices)).ask(1);
      for (const device of devices) {
        await stage.host.settle();
        device.end({ ...LOST, code: 'HOST_LOST' });
      }
      expect(answer.result).toMatch(/^failed: MODEL_FAILED .*2 engines failed/);
      expect(answer.devices).toEqual(['a', 'b']);
    });
  });

  it('resumes when its device is lost, even after three preemptions by owners', async () => {
    await withSystem(async (stage) => {
      const devices = ['a', 'b', 'c', 'd', 'e'].map((name) => heldDevice(stage, name));
      const play = await setUp(stage, devices);
      const answer = play.ask(1);
      await stage.host.settle();
      for (const device of devices.slice(0, 3)) {
        device.emit(1);
        answer.ref.leave(device.asked[0]?.generation ?? '');
        await stage.host.settle();
        play.pool.draining({ device: device.name, on: true });
      }
      devices[3]?.end(LOST);
      await stage.host.settle();
      devices[4]?.emit(3);
      devices[4]?.end();
      await stage.host.settle();
      expect(answer).toMatchObject({ text: WHOLE, devices: ['a', 'b', 'c', 'd', 'e'], result: { finish: 'length' } });
    });
  });

  it('leaves a drained device only once another is found, and stays when there is none', async () => {
    await withSystem(async (stage) => {
      const [a, b] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [a]);
      const answer = play.ask(1);
      await stage.host.settle();
      a.emit(1);
      answer.ref.leave(uuid(1));
      await stage.host.settle();
      a.emit(1);
      await stage.host.settle();
      expect(answer.text).toBe('one two');
      expect(a.cancelled).toEqual([]);
      play.pool.offered({ device: 'b', ref: b.ref, capacity: 1 });
      play.pool.state({ device: 'b', state: 'ready', memoryBytes: 1 });
      play.pool.draining({ device: 'a', on: true });
      answer.ref.leave(uuid(1));
      await stage.host.settle();
      expect(a.cancelled).toEqual([uuid(1)]);
      expect(b.asked[0]?.request.resume?.tokens).toEqual([100, 101]);
      b.emit(4);
      b.end();
      await stage.host.settle();
      expect(answer).toMatchObject({ text: WHOLE, devices: ['a', 'b'], result: { finish: 'length', device: 'b' } });
    });
  });

  it('stays with a suspect device that comes back before another is found', async () => {
    await withSystem(async (stage) => {
      const a = heldDevice(stage, 'a');
      const b = heldDevice(stage, 'b');
      const play = await setUp(stage, [a, b], 1);
      const answer = play.ask(1);
      const other = play.ask(2);
      await stage.host.settle();
      expect([answer.devices, other.devices]).toEqual([['a'], ['b']]);
      answer.ref.leave(uuid(1));
      await stage.host.settle();
      answer.ref.back(uuid(1));
      b.end();
      await stage.host.settle();
      a.emit(6);
      a.end();
      await stage.host.settle();
      expect(answer).toMatchObject({ text: WHOLE, devices: ['a'], result: { device: 'a' } });
      expect(b.asked).toHaveLength(1);
      const { replicas } = await play.pool.report(undefined, { timeoutMs: 1_000 });
      expect(replicas.map(({ active }) => active)).toEqual([0, 0]);
    });
  });

  it('waits as long as a busy replica asks, without a tight loop', async () => {
    await withSystem(async (stage) => {
      const a = heldDevice(stage, 'a');
      const play = await setUp(stage, [a]);
      const answer = play.ask(1);
      await stage.host.settle();
      a.end({ outcome: 'failed', code: 'BUSY', reason: 'too many', retryAfterMs: 4_000, retryable: true, completionTokens: 0 });
      await stage.host.advance(3_900);
      expect(a.asked).toHaveLength(1);
      await stage.host.advance(200);
      expect(a.asked).toHaveLength(2);
      a.emit(6);
      a.end();
      await stage.host.settle();
      expect(answer).toMatchObject({ text: WHOLE, result: { finish: 'length' } });
    });
  });

  it('leaves a replica that falls silent, before the first token and between tokens', async () => {
    await withSystem(async (stage) => {
      const [a, b, c] = [heldDevice(stage, 'a'), heldDevice(stage, 'b'), heldDevice(stage, 'c')];
      const play = await setUp(stage, [a, b, c]);
      const answer = play.ask(1, 'key', { firstTokenMs: 1_000, silenceMs: 500 });
      await stage.host.advance(1_001);
      expect(a.cancelled).toEqual([uuid(1)]);
      b.emit(3);
      await stage.host.advance(501);
      expect(c.asked[0]?.request.resume?.tokens).toEqual([100, 101, 102]);
      c.emit(3);
      c.end();
      await stage.host.settle();
      expect(answer).toMatchObject({ text: WHOLE, devices: ['a', 'b', 'c'] });
    });
  });

  it('stays with a replica that reports progress on a long prompt', async () => {
    await withSystem(async (stage) => {
      const [a, b] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [a, b]);
      const answer = play.ask(1);
      for (let minute = 0; minute < 10; minute++) {
        await stage.host.advance(55_000);
        // As an agent reports it: no tokens and no text.
        answer.ref.tokens({ generation: uuid(1), from: 0, tokens: [], text: '' });
      }
      a.emit(6);
      a.end();
      await stage.host.settle();
      expect(answer).toMatchObject({ text: WHOLE, devices: ['a'], result: { finish: 'length' } });
    });
  });

  it('gives a silent replica the time that its prompt takes', async () => {
    await withSystem(async (stage) => {
      const [a, b] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [a, b]);
      const answer = play.ask(1, 'key', {}, { work: { request: { ...REQUEST, prompt: 'word '.repeat(4_000) } } });
      await stage.host.advance(300_000);
      expect(answer.devices).toEqual(['a']);
      await stage.host.advance(600_000);
      expect(answer.devices).toEqual(['a', 'b']);
      answer.ref.cancel();
    });
  });

  it('ends a completion with a quorum only when others agree, and holds no slot meanwhile', async () => {
    await withSystem(async (stage) => {
      const a = heldDevice(stage, 'a');
      const play = await setUp(stage, [a], 1);
      const receipt = signedBy(generateKeyPair());
      const waiting: FinishedAnswer[] = [];
      const answers = { finished: (answer: FinishedAnswer) => void waiting.push(answer) } as unknown as AnswersRef;
      const all = [1, 2, 3].map((n) => play.ask(n, 'key', {}, { quorum: 2, answers }));
      for (const signed of [{ receipt }, { receipt }, {}]) {
        await stage.host.settle();
        a.emit(6);
        a.end(signed);
      }
      await stage.host.settle();
      expect(all.map(({ result }) => result)).toEqual([null, null, expect.stringMatching(/^failed: MODEL_FAILED .*no quorum can confirm/)]);
      for (const [index, agree] of [2, 1].entries()) waiting[index]?.quorum?.asker.judged({ agree, why: 'so it is' });
      await stage.host.settle();
      expect(all[0]).toMatchObject({ text: WHOLE, result: { finish: 'length', device: 'a' } });
      expect(all[1]?.result).toMatch(/^failed: MODEL_FAILED .*1 of 2 devices agree/);
    });
  });

  it('does not move a completion that only waits for its quorum', async () => {
    await withSystem(async (stage) => {
      const [a, b] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [a]);
      const waiting: FinishedAnswer[] = [];
      const answers = { finished: (answer: FinishedAnswer) => void waiting.push(answer) } as unknown as AnswersRef;
      const answer = play.ask(1, 'key', {}, { quorum: 2, answers });
      await stage.host.settle();
      // It must leave and no other device has the model, so it is looking for a replica when its last token arrives.
      play.pool.draining({ device: 'a', on: true });
      answer.ref.leave(uuid(1));
      a.emit(6);
      a.end({ receipt: signedBy(generateKeyPair()) });
      await stage.host.settle();
      answer.ref.noReplica(new GridError('MODEL_FAILED', 'nobody has it'));
      play.pool.offered({ device: 'b', ref: b.ref, capacity: 4 });
      await stage.host.advance(1_000);
      expect([answer.result, b.asked.length]).toEqual([null, 0]);
      waiting[0]?.quorum?.asker.judged({ agree: 2, why: 'so it is' });
      await stage.host.settle();
      expect(answer).toMatchObject({ text: WHOLE, devices: ['a'], result: { finish: 'length' } });
    });
  });

  it('detects a gap in the tokens', async () => {
    await withSystem(async (stage) => {
      const [a, b] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [a, b]);
      const answer = play.ask(1);
      await stage.host.settle();
      a.emit(1);
      answer.ref.tokens({ generation: uuid(1), from: 5, tokens: [9], text: 'wrong' });
      await stage.host.settle();
      b.emit(5);
      b.end();
      await stage.host.settle();
      expect(answer).toMatchObject({ text: WHOLE, devices: ['a', 'b'] });
    });
  });

  it('returns at once an error that no other device could avoid', async () => {
    await withSystem(async (stage) => {
      const [a, b] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [a, b]);
      const answer = play.ask(1);
      await stage.host.settle();
      a.end({ outcome: 'failed', code: 'CONTEXT_LENGTH', retryable: false, completionTokens: 0 });
      await stage.host.settle();
      expect(answer.result).toBe('refused: CONTEXT_LENGTH');
      expect(b.asked).toEqual([]);
    });
  });

  it('asks the next device if one does not support the request, without counting a move', async () => {
    await withSystem(async (stage) => {
      const old = ['a', 'b', 'c', 'd', 'e'].map((name) => heldDevice(stage, name));
      const able = heldDevice(stage, 'f');
      const play = await setUp(stage, [...old, able]);
      const answer = play.ask(1);
      for (const device of old) {
        await stage.host.settle();
        device.end({ outcome: 'failed', code: 'UNSUPPORTED', reason: 'too old', retryable: true, completionTokens: 0 });
      }
      await stage.host.settle();
      able.emit(6);
      able.end();
      await stage.host.settle();
      expect(answer).toMatchObject({ text: WHOLE, result: { finish: 'length', device: 'f' } });
    });
  });

  it('is refused as unsupported when no device can do it', async () => {
    await withSystem(async (stage) => {
      const devices = ['a', 'b'].map((name) => heldDevice(stage, name));
      const play = await setUp(stage, devices);
      const answer = play.ask(1);
      for (const device of devices) {
        await stage.host.settle();
        device.end({ outcome: 'failed', code: 'UNSUPPORTED', reason: 'too old', retryable: device.name === 'a', completionTokens: 0 });
      }
      await stage.host.settle();
      expect(answer.result).toBe('refused: UNSUPPORTED');
      expect(devices.map(({ asked }) => asked.length)).toEqual([1, 1]);
    });
  });
});
