import { expect, it } from 'vitest';

import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { UNKNOWN_VITALS, type Vitals } from '#contract/agent/vitals.ts';

import { fence, openScene, run } from './scene.ts';

const attempt = (seq: number, more: Partial<AttemptSpec> = {}): AttemptSpec => ({
  ...run(seq),
  through: [],
  ...more,
});

async function running(command: AttemptSpec) {
  const scene = await openScene();
  scene.events.onOpen({ resumed: false });
  await scene.events.onMessage(command);
  return {
    ...scene,
    displace: async (suspended: number[], released: number[] = []) => {
      await scene.events.onMessage({ type: 'displace', suspended: suspended.map(fence), released: released.map(fence) });
      await scene.pass(100);
    },
    sense: async (vitals: Partial<Vitals>) => {
      scene.machine.vitals = { ...UNKNOWN_VITALS, ...vitals };
      await scene.pass(1_000);
    },
    reasons: () => scene.reported.flatMap((message) => (message.type === 'attemptReleased' ? message.reason : [])),
  };
}

it.each([{}, { slots: 1 }])('a displaced attempt leaves its slot and the machine’s limits to the next one: %j', async (more) => {
  const { sense, displace, events, began, pass, reasons } = await running(attempt(1, more));
  await sense({ limits: [{ cores: 1, memoryMiB: 1, suspendedMemoryMiB: 0 }] });
  await displace([1, 9]);
  await events.onMessage(attempt(2, more));
  await pass(2_000);
  expect([began, reasons()]).toEqual([[1, 2], []]);
});

it('a displaced attempt stays suspended through a user’s visit and a new session, until an order omits it', async () => {
  const { sense, displace, events, hello, suspensions, heartbeats } = await running(attempt(1));
  await sense({ owner: 'present' });
  await displace([1]);
  expect(heartbeats.findLast(({ vitals }) => vitals)?.vitals).toMatchObject({ displaced: [1] });
  events.onOpen({ resumed: false });
  await sense({ owner: 'away' });
  expect(hello().vitals).toMatchObject({ suspended: [1], displaced: [1] });
  expect(suspensions).toEqual([1]);
  await displace([]);
  expect([suspensions, hello().vitals.displaced]).toEqual([[1, -1], undefined]);
});

it('a release waits for a new checkpoint, which only a returning user hurries', async () => {
  const { displace, sense, attempts, pass, reasons, suspensions } = await running(attempt(1, { checkpoint: { everySeconds: 600 } }));
  await displace([1]);
  attempts[0].onSaved();
  await displace([], [1]);
  await displace([]);
  expect([reasons(), suspensions, attempts[0].isUnhurried()]).toEqual([[], [1, -1, 1], true]);
  await sense({ owner: 'present' });
  expect([suspensions, attempts[0].isUnhurried()]).toEqual([[1, -1, 1, 1], false]);
  attempts[0].onSaved();
  await pass(50);
  expect(reasons()).toEqual(['it made room for other work']);
});

it('an attempt whose program has ended delivers its result despite an order', async () => {
  const { displace, attempts, reasons, suspensions, pass } = await running(attempt(1));
  await pass(50);
  attempts[0].onCollect();
  await displace([], [1]);
  expect([reasons(), suspensions]).toEqual([[], []]);
});

it('an attempt for which callers wait is released instead of suspended', async () => {
  const { displace, reasons } = await running(attempt(1, { leavesAtOnce: true }));
  await displace([1]);
  expect(reasons()).toEqual(['it made room for other work']);
});
