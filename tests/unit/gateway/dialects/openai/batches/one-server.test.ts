import { expect, it } from 'vitest';

import { HASHED_ORIGIN } from '#contract/agent/upstream-report.ts';
import { OneServer } from '#gateway/dialects/openai/batches/one-server.ts';
import type { RunningBatch } from '#gateway/dialects/openai/batches/running-batch.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';

const server = (device: string, origin = device) => ({ device, origin, contextSize: 1, sequences: 1 });
const [A, B] = [server('a'), server('b')];
const on = (origin: string) => ({ origin, devices: [origin], hasOthers: true });

function scene(more: object = { metadata: { one_server: 'any' } }) {
  const host = virtualHost(1);
  const running = { batch: { in_progress_at: host.clock.wall() / 1_000, request_counts: { total: 9 }, ...more } } as RunningBatch;
  return { host, running, one: new OneServer(running, host.clock) };
}

it('starts on the named server, or else on the best, and leaves other batches alone', () => {
  expect(scene().one.choose([A, B])?.devices).toEqual(['a']);
  expect(scene({ metadata: { one_server: 'b' } }).one.choose([A, B])?.devices).toEqual(['b']);
  expect(scene({ metadata: { one_server: 'a' }, server: { origin: 'b' } }).one.choose([A, B])?.devices).toEqual(['b']);
  expect(scene({ metadata: null }).one.choose([A, B])).toBeUndefined();
});

it('uses all servers whose weights are hashed, or that share an address', () => {
  const hashed = [server('c', HASHED_ORIGIN), server('d', HASHED_ORIGIN)];
  expect(scene().one.choose(hashed)).toEqual({ origin: HASHED_ORIGIN, hasOthers: false, devices: undefined });
  expect(scene().one.choose([...hashed, A])?.devices).toEqual(['c', 'd']);
  expect(scene().one.choose([server('c', 'api'), A, server('d', 'api')])?.devices).toEqual(['c', 'd']);
});

it('keeps to one replica of a model server once an answer shows that its weights are not hashed', () => {
  const { running, one } = scene();
  const replicas = [server('c', HASHED_ORIGIN), server('d', HASHED_ORIGIN)];
  one.choose(replicas);
  for (const origin of [HASHED_ORIGIN, 'd', 'c', HASHED_ORIGIN]) one.answered(origin, replicas);
  expect([one.choose(replicas)?.devices, running.batch.server]).toEqual([['d'], { origin: 'd', unused: 1 }]);
  one.answered(HASHED_ORIGIN, replicas, 'd');
  expect(running.batch.server).toEqual({ origin: HASHED_ORIGIN, unused: 0 });
});

it.each([
  [503, 'server_error'],
  [429, 'rate_limit_exceeded'],
  [400, 'unsupported_parameter'],
])('leaves a server at once after a %d before its first answer, and then takes any that answers', (status, code) => {
  const { running, one } = scene();
  const refusal = { status, body: { error: { code } } };
  expect(one.refused(one.choose([A, B]), 0, refusal)).toBe(true);
  expect(one.choose([A, B])?.devices).toEqual(['b']);
  one.refused(on('a'), 1, refusal);
  expect(one.choose([A, B])?.devices).toEqual(['b']);
  one.refused(on('b'), 0, refusal);
  expect([one.choose([A, B]), one.refused(undefined, 0, refusal)]).toEqual([undefined, false]);
  one.answered('b', [A, B]);
  one.answered('a', [A, B]);
  expect([one.choose([A, B])?.devices, running.batch.server?.origin]).toEqual([['b'], 'b']);
});

it('does not leave the server of earlier answers for two refused lines, or a reconnection', async () => {
  const { host, one } = scene({ metadata: { one_server: 'a' } });
  one.refused(on('a'), 1, { status: 429, body: {} });
  for (const line of [1, 2, 1, 2]) expect(one.refused(on('a'), line, { status: 503, body: {} })).toBe(false);
  await host.advance(600_000);
  expect(one.refused(on('a'), 3, { status: 503, body: {} })).toBe(true);
  expect(one.choose([A, B])?.devices).toEqual(['a']);
  await host.advance(14_000);
  expect(one.choose([B])?.devices).toEqual([]);
  await host.advance(1_000);
  expect(one.choose([B])?.devices).toEqual(['b']);
});

it('moves to a server with a larger context for a row that is too long, but not again after that has failed', async () => {
  const { host, one } = scene({ metadata: { one_server: 'a' } });
  const servers = [{ ...B, contextSize: 2 }, A];
  const refusal = { status: 400, body: { error: { code: 'context_length_exceeded' } } };
  expect(one.refused(one.choose(servers), 0, refusal)).toBe(true);
  const next = one.choose(servers);
  expect([next?.devices, one.refused(next, 0, refusal)]).toEqual([['b'], false]);
  one.refused(next, 0, { status: 503, body: { error: { code: 'unreachable' } } });
  expect(one.choose(servers)?.devices).toEqual(['b']);
  await host.advance(15_000);
  expect(one.choose(servers)?.devices).toEqual(['a']);
  one.answered('a', servers);
  expect(one.refused(one.choose(servers), 1, refusal)).toBe(false);
});

it('leaves the server of earlier answers if it fails the only new row', async () => {
  const { host, one } = scene({ metadata: { one_server: 'a' }, request_counts: { total: 1 } });
  expect(one.refused(one.choose([A, B]), 0, { status: 503, body: {} })).toBe(true);
  await host.advance(15_000);
  expect(one.choose([A, B])?.devices).toEqual(['b']);
});

it.each([
  [10_000, 10_000],
  [600_000, 60_000],
])('waits after %d ms of work for %d ms until it leaves a lost server', async (workMs, patienceMs) => {
  const { host, running, one } = scene();
  one.choose([A, B]);
  one.answered('a', [A, B]);
  expect(running.batch.server).toEqual({ origin: 'a', unused: 1 });
  await host.advance(workMs);
  expect(one.choose([B])?.devices).toEqual([]);
  await host.advance(patienceMs - 1);
  expect(one.choose([B])?.devices).toEqual([]);
  await host.advance(1);
  expect(one.choose([B])?.devices).toEqual(['b']);
});
