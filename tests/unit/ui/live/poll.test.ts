import { setImmediate } from 'node:timers/promises';

import { expect, it } from 'vitest';

import type { Identity } from '#contract/api/access.ts';
import { inventModel } from '#tests/support/invented-models.ts';
import { manualTiming } from '#tests/support/manual-timing.ts';

import { createGridHttp } from '../../../../ui/src/live/grid-http.ts';
import type { Connection } from '../../../../ui/src/live/grid-socket.ts';
import { watchIdentity } from '../../../../ui/src/live/identity.ts';
import { poll } from '../../../../ui/src/live/poll.ts';
import { createSource } from '../../../../ui/src/live/source.ts';

it('ignores a response that a refresh has overtaken, and keeps one timer', async () => {
  const timing = manualTiming();
  const pending: ((value: string) => void)[] = [];
  const seen: unknown[] = [];
  const request = (): Promise<string> => new Promise((resolve) => pending.push(resolve));
  const polling = poll(timing, { request, onValue: (value) => seen.push(value), onProblem: (problem) => seen.push(problem) });
  polling.refresh();
  pending[1]?.('new');
  pending[0]?.('old');
  await setImmediate();
  expect([seen, timing.waiting]).toEqual([['new'], 1]);
  polling.close();
  expect(timing.waiting).toBe(0);
});

it('retries the identity until the coordinator responds, and reloads it after a reconnect', async () => {
  const timing = manualTiming();
  const connection = createSource<Connection>({ phase: 'connecting', problem: null });
  let requests = 0;
  const whoami = (): Promise<Identity> =>
    ++requests === 1 ? Promise.reject(new Error('down')) : Promise.resolve({ name: `${requests}` } as Identity);
  const watch = watchIdentity(connection, timing, whoami);
  await setImmediate();
  expect(watch.identity.get()).toBeNull();
  timing.advance(2_000);
  connection.set({ phase: 'connected', lagMs: null });
  await setImmediate();
  expect(watch.identity.get()?.name).toBe('2');
  connection.set({ phase: 'lost', since: 0 });
  connection.set({ phase: 'connected', lagMs: null });
  await setImmediate();
  expect([watch.identity.get()?.name, timing.waiting]).toEqual(['3', 0]);
  watch.close();
});

it('reports nothing while the coordinator is unreachable, reports a refusal, and stops when closed', async () => {
  const timing = manualTiming();
  const answers: (() => Promise<Response>)[] = [
    () => Promise.resolve(Response.json([inventModel('one')])),
    () => Promise.reject(new Error('no network')),
    () => Promise.resolve(Response.json({ code: 'UNAUTHENTICATED', message: 'This key was revoked.' }, { status: 401 })),
  ];
  let asked = 0;
  const fetch = (): Promise<Response> => (answers[asked++] ?? answers[0])?.() ?? Promise.reject(new Error('nothing to answer'));
  const http = createGridHttp({ base: '', key: 'k', fetch });
  const reported: string[] = [];
  const watch = poll(timing, {
    request: http.models,
    onValue: (rows) => reported.push(...rows.map(({ name }) => name)),
    onProblem: ({ code }) => reported.push(code),
  });
  const next = async (): Promise<unknown> => {
    // The response passes through a few promises before the next request is scheduled.
    for (let tick = 0; tick < 100 && timing.waiting === 0; tick++) await setImmediate();
    const news = reported.splice(0);
    timing.advance(3_000);
    return news;
  };
  expect([await next(), await next(), await next(), await next()]).toEqual([['one'], [], ['UNAUTHENTICATED'], ['one']]);
  watch.close();
  await setImmediate();
  expect([asked, timing.waiting]).toEqual([5, 0]);
});

it('waits for the given interval after a success, and retries a failure sooner', async () => {
  const timing = manualTiming();
  let asked = 0;
  const request = async (): Promise<string[]> => {
    asked += 1;
    if (asked === 1) throw new Error('no network');
    return ['row'];
  };
  const watch = poll(timing, { request, everyMs: 60_000, onValue() {}, onProblem() {} });
  const askedAfter = async (ms: number): Promise<number> => {
    await setImmediate();
    timing.advance(ms);
    return asked;
  };
  expect([await askedAfter(3_000), await askedAfter(59_999), await askedAfter(1)], 'a failure is retried after 3 s').toEqual([2, 2, 3]);
  watch.close();
  await setImmediate();
  expect(timing.waiting).toBe(0);
});
