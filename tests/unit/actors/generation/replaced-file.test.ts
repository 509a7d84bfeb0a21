import { describe, expect, it } from 'vitest';

import { AnswersProtocol, type FinishedAnswer } from '#actors/audit/answers.protocol.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import type { SignedAnswer } from '#contract/receipts/answer-receipt.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import { withSystem } from '#tests/support/actors.ts';

import { heldDevice, REQUEST, setUp, uuid } from './scene.ts';

describe('a waiting completion whose model file is replaced', () => {
  it('is not continued by a model that did not begin it', async () => {
    await withSystem(async (stage) => {
      const [before, after] = [heldDevice(stage, 'before'), heldDevice(stage, 'after')];
      const play = await setUp(stage, [before], 1);
      const started = play.ask(1, 'hog');
      play.ask(2, 'hog');
      await stage.host.settle();
      before.emit(2);
      await stage.host.settle();
      play.ask(3, 'light');
      await stage.host.settle();
      expect(before.cancelled).toEqual([uuid(1)]);
      play.replaced([after]);
      await stage.host.settle();
      after.end();
      await stage.host.settle();
      expect(started.result).toMatch(/^failed: MODEL_FAILED .*the model was replaced/);
      expect(after.asked.map(({ generation }) => generation)).toEqual([uuid(2)]);
      expect(await play.usage()).toMatchObject({ completionTokens: 2 });
    });
  });

  it('fails at once if its device is lost as well', async () => {
    await withSystem(async (stage) => {
      const [before, after] = [heldDevice(stage, 'before'), heldDevice(stage, 'after')];
      const play = await setUp(stage, [before], 1);
      const started = play.ask(1);
      await stage.host.settle();
      before.emit(2);
      play.replaced([after]);
      await stage.host.settle();
      before.end({ outcome: 'failed', code: 'ENGINE', reason: 'the engine is gone', retryable: true });
      await stage.host.advance(1_000);
      expect(started.result).toMatch(/^failed: UNREACHABLE/);
    });
  });

  it('is not audited by a different model', async () => {
    await withSystem(async (stage) => {
      const [before, after] = [heldDevice(stage, 'before'), heldDevice(stage, 'after')];
      const play = await setUp(stage, [before], 1);
      play.ask(1);
      await stage.host.settle();
      const task: ModelTask = { kind: 'audit', textFrom: 0, request: REQUEST, tokens: [1], outcome: 'length' };
      const audit = play.ask(2, 'key', {}, { work: { task } });
      await stage.host.settle();
      play.replaced([after]);
      await stage.host.settle();
      expect(audit.result).toMatch(/^failed: MODEL_FAILED .*the model was replaced/);
    });
  });

  it('is verified against the hash of the file that generated it', async () => {
    await withSystem(async (stage) => {
      const kept: FinishedAnswer[] = [];
      const actor = defineActor({
        protocol: AnswersProtocol,
        start: () => ({ finished: (answer) => void kept.push(answer), signing() {}, signingOver() {}, flush() {} }),
      });
      const answers = stage.system.spawn({ id: 'answers', actor, restart: 'permanent', args: undefined });
      const [before, after] = [heldDevice(stage, 'before'), heldDevice(stage, 'after')];
      const play = await setUp(stage, [before], 1);
      play.ask(1);
      await stage.host.settle();
      const waiting = play.ask(2, 'key', {}, { answers });
      await stage.host.settle();
      play.replaced([after]);
      await stage.host.settle();
      after.emit(6);
      after.end({ receipt: {} as SignedAnswer }); // this test does not read it
      await stage.host.settle();
      expect(waiting.result).toMatchObject({ finish: 'length', device: 'after' });
      expect(kept.map(({ seen }) => seen.model)).toEqual(['b'.repeat(64)]);
    });
  });
});
