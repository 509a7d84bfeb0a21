import { describe, expect, it } from 'vitest';

import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { Services } from '#actors/services.ts';
import { createCheckpointRegistry } from '#actors/shard/checkpoint-registry.ts';
import type { CheckpointMessage } from '#contract/agent/agent-link.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { JOB, Scene } from '#tests/contract/store-scene.ts';
import { logRecord } from '#tests/support/log-record.ts';
import { memoryObjects } from '#tests/support/memory-objects.ts';
import { memoryStoreWithCluster } from '#tests/support/take-partitions.ts';

const DEVICE = 'dev-a';
const FENCE = { epoch: 1, seq: 1 };
const refOf = (text: string) => ({ sha256: sha256Hex(Buffer.from(text)), size: text.length });

/** One attempt with an untrusted agent and a checkpoint interval of 30 s. */
async function scene() {
  const { store, cluster } = memoryStoreWithCluster();
  const jobs = await Scene.open(async () => ({ store, cluster, close: async () => {} }));
  const job = await jobs.runningJob({ quorum: 1, checkpoint: { everySeconds: 30 }, limits: { memoryMiB: 1, outputMiB: 1 } });
  const objects = memoryObjects();
  const services = { store, objects, log: logRecord() } as unknown as Services;
  const state = createCheckpointRegistry({ services, job, fence: FENCE, epoch: jobs.epoch(), at: 0 });
  const leaves: string[] = [];
  const from = { uploadCheckpoint: ({ sha256, put }: { sha256: string; put?: unknown }) => void leaves.push(put ? sha256 : 'there') };
  let at = 0;
  const say = (event: CheckpointMessage['event'], checkpoint: { sha256: string; size: number }, steps = 1): Promise<string | null> => {
    const message = { type: 'checkpoint', fence: FENCE, event, checkpoint, steps } as const;
    return state.take({ job: job.id, index: 0, device: DEVICE, from: from as unknown as DeviceRef, message }, at);
  };
  return {
    store,
    objects,
    state,
    leaves,
    say,
    pass: (ms: number) => void (at += ms),
    keep: async (text: string, steps: number) => {
      expect(await say('offered', refOf(text), steps)).toBeNull();
      objects.keep(Buffer.from(text));
      return say('stored', refOf(text), steps);
    },
    kept: async () => (await store.checkpointsOf(JOB, 0)).map(({ object, steps }) => [object.sha256, steps]),
    stored: async () => {
      const names: string[] = [];
      for await (const { sha256 } of objects.list()) names.push(sha256);
      return names;
    },
  };
}

describe('the checkpoints of one attempt', () => {
  it('replace each other, and the replaced one is deleted', async () => {
    const { keep, kept, stored, leaves } = await scene();
    expect(await keep('one', 10)).toBeNull();
    expect(await keep('two', 20)).toBeNull();
    expect(await kept()).toEqual([[refOf('two').sha256, 20]]);
    expect(await stored()).toEqual([refOf('two').sha256]);
    expect(leaves).toEqual([refOf('one').sha256, refOf('two').sha256]);
  });

  it('do not delete an object that something else references', async () => {
    const { keep, store, stored } = await scene();
    await keep('one', 10);
    await store.recordObjects([refOf('one')], 5);
    await keep('two', 20);
    expect(await stored()).toEqual([refOf('one').sha256, refOf('two').sha256]);
  });

  it('are refused when they are too large, older than what is kept, or were never offered or uploaded', async () => {
    const { say, keep, kept, leaves } = await scene();
    expect(await say('offered', { sha256: 'a'.repeat(64), size: 5 * 2 ** 20 })).toMatch(/^it has 5242880 bytes/);
    expect(await say('stored', refOf('one'))).toBe('it was never offered');
    await say('offered', refOf('one'));
    expect(await say('stored', refOf('one'))).toBe('it was never uploaded');
    await keep('two', 20);
    expect(await say('offered', refOf('three'), 20)).toBe('it is older than the one of step 20');
    expect(await kept()).toEqual([[refOf('two').sha256, 20]]);
    expect(leaves).toHaveLength(2);
  });

  it('are limited to the job’s rate plus a small burst, with at most one unfinished', async () => {
    const { say, pass, objects, stored, leaves, state } = await scene();
    const flood = async (name: string): Promise<void> => {
      for (let n = 0; n < 50; n++) {
        const text = `${name} ${n}`;
        if ((await say('offered', refOf(text), n + 1)) === null) objects.keep(Buffer.from(text));
      }
    };
    await flood('at once');
    expect(leaves).toHaveLength(3);
    expect(await stored()).toHaveLength(1);
    pass(60_000);
    await flood('later');
    expect(leaves).toHaveLength(5);
    expect(await stored()).toHaveLength(1);
    expect(state.refusals).toBe(95);
  });

  it('cost no more than a few messages of memory, however many come at once', async () => {
    const { say, state } = await scene();
    const answers = await Promise.all(Array.from({ length: 1_000 }, (_, n) => say('offered', refOf(`${n}`), n + 1)));
    expect(
      answers.filter((answer) => answer === 'the agent sent too many checkpoint messages without waiting for the replies'),
    ).toHaveLength(996);
    expect(state.refusals).toBe(997);
  });

  it('can invalidate another attempt’s checkpoint only if this attempt resumed from it', async () => {
    const { say, keep, kept, state } = await scene();
    await keep('one', 10);
    state.given(null);
    expect(await say('refused', refOf('one'))).toBe('the attempt was not asked to resume from it');
    expect(await kept()).toHaveLength(1);
    state.given(refOf('one').sha256);
    expect(await say('refused', refOf('one'))).toBeNull();
    expect(await kept()).toEqual([]);
  });
});
