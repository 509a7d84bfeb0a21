import { expect, it } from 'vitest';

import { ask, defineActor, type Entity, protocol, tell } from '#sdk/actors.ts';
import { deployForTest } from '#tests/support/test-deployment.ts';

const Room = protocol('room', { put: ask<unknown>(), putAndFail: ask<unknown>(), putAndHang: tell<unknown>(), close: ask() });
const rooms = defineActor({
  protocol: Room,
  start: (_, entity: Entity<unknown>) => ({
    put: (value) => entity.save(value),
    putAndFail: (value) => entity.save(value).then(() => Promise.reject(new Error('failed'))),
    putAndHang: (value) => entity.save(value).then(() => new Promise<void>(() => {})),
    close: () => entity.delete(),
  }),
});

const next = async (watch: AsyncIterator<unknown>): Promise<unknown> => (await watch.next()).value;

it('yields the committed state and each newer one, through a restart and a deletion', async () => {
  const grid = await deployForTest({ rooms });
  const room = grid.get(Room, 'a');
  const watch = room.watch();
  expect([await next(watch), await grid.entities()]).toEqual([undefined, []]);
  await room.put(new Map([[1, 2n]]));
  expect(await next(watch)).toEqual(new Map([[1, 2n]]));
  const following = next(watch);
  await expect(room.putAndFail('never')).rejects.toThrow('failed');
  await grid.restart();
  await room.put('again');
  expect(await following).toBe('again');
  await room.close();
  expect(await watch.next()).toEqual({ done: false, value: undefined });
});

it('needs no turn, so it does not wait behind a slow one', async () => {
  const grid = await deployForTest({ rooms });
  await grid.get(Room, 'a').put('saved');
  await grid.get(Room, 'a').putAndHang('not committed');
  await grid.advance(1_000);
  expect([await next(grid.watch('rooms', 'a')), (await grid.entity('room', 'a')).turns]).toEqual(['saved', 1]);
});

it('lets a slow reader skip versions without holding up another', async () => {
  const grid = await deployForTest({ rooms });
  const room = grid.get(Room, 'a');
  const [slow, fast] = [room.watch(), room.watch()];
  await Promise.all([next(slow), next(fast)]);
  for (const n of [1, 2, 3]) {
    await room.put(n);
    expect(await next(fast)).toBe(n);
  }
  expect(await next(slow)).toBe(3);
});

it('ends with its signal, for an unknown kind, and with the deployment', async () => {
  const grid = await deployForTest({ rooms });
  const stop = new AbortController();
  const [stopped, open] = [grid.watch('room', 'a', { signal: stop.signal }), grid.watch('room', 'a')];
  await Promise.all([next(stopped), next(open)]);
  const waiting = next(stopped);
  stop.abort(new Error('enough'));
  await waiting;
  expect(await stopped.next()).toEqual({ done: true, value: undefined });
  await expect(next(grid.watch('hall', 'a'))).rejects.toThrow('has no kind hall');
  await grid.close();
  await expect(next(open)).rejects.toMatchObject({ code: 'NOT_FOUND' });
});
