import { expect, it } from 'vitest';

import type { OnlyReport } from '#agent/attempt/attempt.protocol.ts';
import type { AttemptSpec } from '#contract/agent/agent-link.ts';

import { fence, openScene, run, vote } from './scene.ts';

const queued = (seq: number, slots = 1): AttemptSpec => ({ ...run(seq), slots, through: [] });

async function withQueue(count: number) {
  const scene = await openScene();
  scene.events.onOpen({ resumed: false });
  for (let seq = 1; seq <= count; seq++) await scene.events.onMessage(queued(seq));
  await scene.pass(50);
  return scene;
}

it('starts the next attempt when a process ends, before its vote exists, and prepares only the next ones', async () => {
  const { session, began, prepared, pass } = await withQueue(6);
  expect([began, prepared]).toEqual([[1], [2, 3]]);
  session.vacated(fence(1));
  await pass(50);
  expect([began, prepared]).toEqual([
    [1, 2],
    [2, 3, 4],
  ]);
});

it('follows the newest count of slots, in whichever order the commands arrive', async () => {
  const { events, began, pass } = await withQueue(3);
  await events.onMessage(queued(9, 2));
  await events.onMessage(queued(8, 3));
  await pass(50);
  expect(began).toEqual([1, 2]);
});

it('hands back only the attempts that have not started', async () => {
  const { session, events, began, reported, pass } = await withQueue(5);
  await events.onMessage({ type: 'reclaim', fences: [1, 2, 4].map(fence) });
  session.vacated(fence(1));
  await pass(50);
  expect([reported, began]).toEqual([[{ type: 'reclaimed', fences: [2, 4].map(fence) }], [1, 3]]);
});

it('holds its queue while the socket is lost, and drops it for a new session', async () => {
  const { session, events, began, hello, pass } = await withQueue(4);
  events.onSuspended('silent');
  session.failed({ ...run(1), reason: 'it trapped' });
  await pass(50);
  expect([began, hello().held]).toEqual([[1], []]);
  events.onOpen({ resumed: true });
  await pass(50);
  expect([began, hello().held]).toEqual([[1, 2], [fence(2)]]);
  events.onOpen({ resumed: false });
  session.vacated(fence(2));
  await pass(50);
  expect(began).toEqual([1, 2]);
});

const usage = { exitCode: 0, seconds: 1, peakMemoryBytes: 5 };
const [stdout, stderr] = (['stdout', 'stderr'] as const).map((stream) => ({ stream, offset: 0, bytes: new Uint8Array([1]) }));
const report: OnlyReport = { message: { type: 'attemptReport', fence: fence(1), logs: [stdout, stderr], usage }, stdoutIsOutput: true };

it('sends the report of a short attempt in its vote, without the stdout that is its result', async () => {
  const { session, events, reported } = await openScene();
  events.onOpen({ resumed: false });
  await events.onMessage(run(1));
  session.finished({ vote: vote(1), report });
  await expect.poll(() => reported).toEqual([{ ...vote(1), report: { logs: [stderr], usage, stdoutIsOutput: true } }]);
});

it('does not lose the logs and exit code of a short attempt when the agent restarts before its vote is settled', async () => {
  const before = await openScene();
  before.events.onOpen({ resumed: false });
  await before.events.onMessage(run(1));
  const finished = { ...vote(1), bytes: stdout.bytes };
  before.session.finished({ vote: finished, report });
  await expect.poll(() => before.reported).toHaveLength(1);

  const { events, reported } = await openScene({ state: before.folder });
  events.onOpen({ resumed: false });
  const plain = (messages: unknown): unknown =>
    JSON.parse(JSON.stringify(messages, (key, value) => (key === 'bytes' ? [...(value.data ?? value)] : value)));
  await expect.poll(() => plain(reported)).toEqual(plain([report.message, finished]));
});
