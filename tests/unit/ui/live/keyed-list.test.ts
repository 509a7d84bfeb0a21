import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { z } from 'zod';

import { manualTiming, type ManualTiming } from '#tests/support/manual-timing.ts';
import { scriptedSocket, type ScriptedSocket } from '#tests/support/scripted-socket.ts';

import { createKeyedList, type KeyedList } from '../../../../ui/src/live/keyed-list.ts';
import { GridProblem, UNREACHABLE } from '../../../../ui/src/live/problem.ts';

const Row = z.strictObject({ id: z.string(), rank: z.number() });
type Row = z.infer<typeof Row>;

describe('createKeyedList', () => {
  let socket: ScriptedSocket;
  let timing: ManualTiming;
  let list: KeyedList<Row>;
  const ids = (): string =>
    list.view
      .get()
      .rows.map((row) => `${row.id}${row.rank}`)
      .join(' ');
  const first = () => {
    const [request] = socket.open;
    if (!request) throw new Error('nothing was asked');
    return request;
  };

  beforeEach(() => {
    socket = scriptedSocket();
    timing = manualTiming();
    list = createKeyedList({
      socket,
      timing,
      request: 'rows',
      event: 'row',
      goneEvent: 'gone',
      schema: Row,
      keyOf: (row) => row.id,
      compare: (a, b) => a.rank - b.rank,
    });
  });
  afterEach(() => {
    list.close();
    expect(socket.listeners).toBe(0);
    expect(timing.waiting).toBe(0);
  });

  it('shows the list sorted', async () => {
    expect(list.view.get().phase).toBe('loading');
    await first().answer([
      { id: 'b', rank: 2 },
      { id: 'a', rank: 1 },
    ]);
    expect(list.view.get().phase).toBe('live');
    expect(ids()).toBe('a1 b2');
  });

  it('removes deleted rows, also during a reload', async () => {
    await first().answer([
      { id: 'a', rank: 1 },
      { id: 'b', rank: 2 },
    ]);
    socket.emit('gone', ['a']);
    timing.frame();
    expect(ids()).toBe('b2');
  });

  it('batches many rows into one update', async () => {
    await first().answer([{ id: 'a', rank: 1 }]);
    let reported = 0;
    list.view.subscribe(() => (reported += 1));
    for (let rank = 10; rank < 60; rank++) socket.emit('row', { id: 'b', rank });
    expect(reported).toBe(0);
    timing.frame();
    expect(reported).toBe(1);
    expect(ids()).toBe('a1 b59');
  });

  it('prefers rows that arrived during a reload', async () => {
    socket.emit('row', { id: 'a', rank: 9 });
    await first().answer([
      { id: 'a', rank: 1 },
      { id: 'b', rank: 2 },
    ]);
    expect(ids()).toBe('b2 a9');
  });

  it('keeps its rows while the connection is lost and then reloads', async () => {
    await first().answer([{ id: 'a', rank: 1 }]);
    socket.become({ phase: 'lost', since: 0 });
    expect(list.view.get()).toMatchObject({ phase: 'stale', rows: [{ id: 'a' }] });
    socket.become({ phase: 'connected', lagMs: null });
    await first().answer([{ id: 'c', rank: 3 }]);
    expect(list.view.get().phase).toBe('live');
    expect(ids()).toBe('c3');
  });

  it('reloads after an invalid row, and reports an invalid list', async () => {
    await first().answer([]);
    socket.emit('row', { id: 'a', rank: 'first' });
    await first().answer([{ id: 'a', rank: 'first' }]);
    expect(list.view.get()).toMatchObject({ phase: 'failed', problem: { code: 'INTERNAL' } });
  });

  it('reloads only once when an upgrade has made every row invalid', async () => {
    await first().answer([]);
    const change = (): void => socket.emit('row', { id: 'a', rank: 1, new: true });
    change();
    change();
    expect(socket.open).toHaveLength(1);
    await first().answer([{ id: 'a', rank: 1, new: true }]);
    change();
    socket.emit('gone', ['b']);
    timing.frame();
    expect(socket.open).toEqual([]);
    expect(list.view.get()).toMatchObject({ phase: 'failed', problem: { fix: 'Reload this page: the grid was updated.' } });
  });

  it('fails with the coordinator’s error', async () => {
    await first().fail(new GridProblem({ code: 'FORBIDDEN', message: 'not yours' }));
    expect(list.view.get()).toMatchObject({ phase: 'failed', problem: { message: 'not yours' } });
  });

  it('retries after a timeout', async () => {
    await first().fail(new GridProblem(UNREACHABLE));
    timing.advance(2_000);
    await first().answer([]);
    expect(list.view.get().phase).toBe('live');
  });

  it('retries after a database outage', async () => {
    await first().fail(new GridProblem({ code: 'DATABASE', message: 'away' }));
    expect(list.view.get()).toMatchObject({ phase: 'loading', problem: { code: 'DATABASE' } });
    timing.advance(2_000);
    await first().answer([{ id: 'a', rank: 1 }]);
    expect(list.view.get()).toMatchObject({ phase: 'live', problem: null });
  });

  it('keeps the error of a failed list when a single row arrives', async () => {
    await first().fail(new GridProblem({ code: 'FORBIDDEN', message: 'not yours' }));
    socket.emit('row', { id: 'a', rank: 1 });
    timing.frame();
    expect(list.view.get()).toMatchObject({ phase: 'failed', problem: { message: 'not yours' } });
  });

  const pagesOfTwo = (): KeyedList<Row> =>
    createKeyedList({
      socket,
      timing,
      request: 'paged',
      event: 'paged row',
      pages: { size: 2, behind: (last: Row) => last.rank },
      schema: Row,
      keyOf: (row) => row.id,
      compare: (a, b) => a.rank - b.rank,
    });
  const rows = (...ranks: number[]): Row[] => ranks.map((rank) => ({ id: `r${rank}`, rank }));

  it('does not grow beyond the requested pages as new rows arrive', async () => {
    const paged = pagesOfTwo();
    await socket.open.find(({ event }) => event === 'paged')?.answer(rows(8));
    for (const row of rows(7, 6, 5, 9)) {
      socket.emit('paged row', row);
      timing.frame();
    }
    expect(paged.view.get()).toMatchObject({ rows: rows(5, 6), hasMore: true });
    paged.close();
  });

  it('loads pages on request, and reloads all of them after a reconnect', async () => {
    const paged = pagesOfTwo();
    const answer = async (payload: unknown, ...ranks: number[]): Promise<void> => {
      const asked = socket.open.find(({ event }) => event === 'paged');
      expect(asked?.payload).toBe(payload);
      await asked?.answer(rows(...ranks));
    };
    const seen = (): unknown => [paged.view.get().rows.length, paged.view.get().hasMore];
    await answer(undefined, 1, 2);
    expect(seen()).toEqual([2, true]);
    const more = paged.more();
    await answer(undefined, 1, 2);
    await answer(2, 3, 4);
    await more;
    expect(seen()).toEqual([4, true]);
    socket.become({ phase: 'lost', since: 0 });
    socket.become({ phase: 'connected', lagMs: null });
    await answer(undefined, 1, 2);
    await answer(2, 3);
    expect(seen()).toEqual([3, false]);
    paged.close();
  });

  it('accepts a row from another source', async () => {
    await first().answer([]);
    list.put({ id: 'x', rank: 1 });
    timing.frame();
    expect(ids()).toBe('x1');
  });
});
