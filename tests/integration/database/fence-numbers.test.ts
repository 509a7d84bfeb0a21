import { sql } from 'kysely';
import { expect, it, onTestFinished } from 'vitest';

import { openDatabases, storesOf } from '#tests/contract/store-databases.ts';
import { JOB, object, Scene } from '#tests/contract/store-scene.ts';

it('issues no fence twice after a failover has set its sequence back', async () => {
  const databases = await openDatabases();
  onTestFinished(() => databases.close());
  const { orm, close } = await databases.fresh();
  const scene = await Scene.open(async () => ({ ...storesOf(orm), close }));
  const setBack = () => sql`alter sequence attempt_fence restart`.execute(orm.em.fork().getKysely<unknown>());
  const shard = (index: number) => ({ index, input: object('in', 0), bytes: new Uint8Array(), bundles: [], digest: 'digest' });
  const append = (index: number) => scene.store.appendLeased({ job: JOB, epoch: scene.epoch(), shard: shard(index) }, 'a', 2_000);
  await scene.runningJob({ kind: 'process', module: undefined, shards: undefined, run: 'work', open: {} });
  const leases = [await append(0), await append(1), await append(2)];
  await setBack();
  expect(await append(3)).toBeNull();
  await scene.store.appendShards(JOB, scene.epoch(), [shard(3), shard(4)]);
  leases.push(...(await scene.claim(['a'], { limit: 1 })));
  await setBack();
  leases.push(...(await scene.claim(['a'])), await append(5));
  expect(leases.map((lease) => lease?.fence.seq)).toEqual([1, 2, 3, 4, 5, 6]);
});
