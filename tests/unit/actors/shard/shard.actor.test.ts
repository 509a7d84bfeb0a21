import { expect, it } from 'vitest';

import { shardActor, type ShardArgs } from '#actors/shard/shard.actor.ts';
import { withSystem } from '#tests/support/actors.ts';
import { session } from '#tests/unit/actors/device/scene.ts';

it('releases the attempts whose commands could not be made', async () => {
  await withSystem(async (stage) => {
    const changes: unknown[] = [];
    const args = {
      commandsOf: () => Promise.reject(new Error('the object store is down')),
      services: {
        log: { warn() {} },
        commitQueue: {
          submitUnbounded: async ([change]: readonly unknown[]) => {
            changes.push(change);
            return [{ applied: false, failures: 0 }];
          },
        },
      },
      job: { id: 'job', partition: 0, spec: { shards: { count: 5 }, limits: { timeoutSeconds: 1 } } },
      epoch: 1,
      owner: { disturbed() {} },
    } as unknown as ShardArgs; // what a shard without a command needs
    const shards = stage.system.spawn({ id: 'shards', actor: shardActor, restart: 'temporary', args });
    const { device } = session(stage);
    const fence = { epoch: 1, seq: 1 };
    const lease = { fence, job: 'job', partition: 0, shardId: 3, index: 3, device: 'dev-one' };
    shards.leased([{ lease, device }]);
    await stage.host.settle();
    expect(changes).toMatchObject([{ fence, state: 'released', reason: 'its command could not be made' }]);
  });
});

it('discards the checkpoint state of an expired attempt once its shard is accepted', async () => {
  await withSystem(async (stage) => {
    const args = {
      services: { commitQueue: { submitUnbounded: async () => [{ applied: true, shardState: 'leased', failures: 0 }] } },
      job: { id: 'job', partition: 0, spec: { shards: { count: 5 }, limits: { timeoutSeconds: 1 }, checkpoint: { everySeconds: 30 } } },
      epoch: 1,
      commandsOf: async () => [],
      owner: { disturbed() {}, reopened: () => undefined },
    } as unknown as ShardArgs;
    const shards = stage.system.spawn({ id: 'shards', actor: shardActor, restart: 'temporary', args });
    const { device } = session(stage);
    const books = async (): Promise<unknown> => {
      await stage.host.settle();
      const examined = stage.system.examine(shards, { timeoutMs: 1_000 });
      await stage.host.settle();
      return (await examined).state;
    };
    for (const index of [3, 4]) {
      const fence = { epoch: 1, seq: index };
      shards.leased([{ lease: { index, fence }, device }]);
      shards.attempt({ job: 'job', index, fence, event: 'expired', reason: 'its session ended' });
    }
    expect(await books()).toEqual({ attempts: [], checkpointBooks: 2 });
    shards.decided({ voted: [], settled: [3] });
    expect(await books()).toEqual({ attempts: [], checkpointBooks: 1 });
  });
});

it('replaces an attempt with effects only when its session has ended, not when its socket is lost', async () => {
  await withSystem(async (stage) => {
    const states: string[] = [];
    const submitUnbounded = async (changes: readonly { state: string }[]) => {
      states.push(...changes.map(({ state }) => state));
      return [];
    };
    const job = { id: 'job', partition: 0, spec: { shards: { count: 5 }, limits: { timeoutSeconds: 1 }, secrets: ['TOKEN'] } };
    const args = {
      services: { commitQueue: { submitUnbounded } },
      job,
      epoch: 1,
      owner: { disturbed() {} },
      commandsOf: async () => [],
    } as unknown as ShardArgs;
    const shards = stage.system.spawn({ id: 'shards', actor: shardActor, restart: 'temporary', args });
    const attempt = { index: 0, fence: { epoch: 1, seq: 1 } };
    shards.leased([{ lease: attempt, device: session(stage).device }]);
    for (const event of ['suspect', 'expired'] as const) shards.attempt({ ...attempt, job: 'job', event, reason: '' });
    await stage.host.settle();
    expect(states).toEqual(['expired']);
  });
});
