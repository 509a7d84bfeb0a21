import { expect, it } from 'vitest';

import type { AttemptSpec } from '#contract/agent/agent-link.ts';
import { limitedBy } from '#contract/agent/limited-vitals.ts';
import type { LimitSet } from '#contract/agent/machine-limits.ts';
import { UNKNOWN_VITALS, type Vitals } from '#contract/agent/vitals.ts';

import { fence, openScene, run } from './scene.ts';

const MONDAY_NOON = new Date(2026, 5, 1, 12).getTime();

function attempt(seq: number, cores: number, more: Partial<AttemptSpec> = {}): AttemptSpec {
  return { ...run(seq), through: [], about: { name: 'render', tenant: 'design', submittedBy: 'ana', cores, memoryMiB: 100 }, ...more };
}

async function limitedScene(...commands: AttemptSpec[]) {
  const scene = await openScene();
  scene.events.onOpen({ resumed: false });
  for (const command of commands) await scene.events.onMessage(command);
  await scene.pass(50);
  const limit = async (limits: LimitSet, vitals: Partial<Vitals> = {}): Promise<void> => {
    scene.machine.vitals = limitedBy({ ...UNKNOWN_VITALS, ...vitals }, [limits], MONDAY_NOON);
    await scene.pass(1_000);
  };
  const released = (): number[] => scene.reported.flatMap((message) => (message.type === 'attemptReleased' ? [message.fence.seq] : []));
  return { ...scene, limit, released };
}

it('hands back the newest attempts that exceed a lowered limit, and refuses further ones', async () => {
  const { limit, released, events, began, heartbeats, pass } = await limitedScene(attempt(1, 0.5), attempt(2, 2), attempt(3, 0.5));
  await limit({ cores: 1 });
  expect(released()).toEqual([2]);
  expect(heartbeats.findLast(({ vitals }) => vitals !== undefined)?.vitals?.limits).toEqual([{ cores: 1 }]);
  await events.onMessage(attempt(4, 0.5));
  await limit({ memoryMiB: 150 });
  expect(released()).toEqual([2, 4, 3]);
  await limit({});
  await events.onMessage(attempt(5, 8));
  await pass(50);
  expect(began).toEqual([1, 2, 3, 5]);
});

it('starts a queued attempt only within the limit, whatever slots it was given', async () => {
  const { limit, events, session, began, pass } = await limitedScene();
  await limit({ cores: 1 });
  for (const seq of [1, 2, 3]) await events.onMessage(attempt(seq, 1, { slots: 4 }));
  await pass(50);
  expect(began).toEqual([1]);
  session.vacated(fence(1));
  await pass(50);
  expect(began).toEqual([1, 2]);
  await limit({});
  expect(began).toEqual([1, 2, 3]);
});

it('suspends a job with owner: any as soon as the user forbids it', async () => {
  const { limit, suspensions } = await limitedScene(attempt(1, 1, { through: ['owner'] }));
  await limit({ ownerAny: 'allow' }, { owner: 'present' });
  expect(suspensions).toEqual([]);
  await limit({ ownerAny: 'forbid' }, { owner: 'present' });
  await limit({ ownerAny: 'forbid' }, { owner: 'away' });
  expect(suspensions).toEqual([1, -1]);
});

it('suspends its shards and gives up its models outside its hours, and takes none', async () => {
  const { limit, events, machine, reported, suspensions, pass } = await limitedScene(attempt(1, 1));
  await limit({ hours: '19:00-07:00' });
  await events.onMessage(attempt(2, 1));
  await events.onMessage({ type: 'loadModel', model: 'tiny', sha256: 'a'.repeat(64), plan: { kvCache: 'f16', isFixed: false } });
  await pass(50);
  expect([machine.unloads, suspensions]).toEqual([1, [1]]);
  expect(reported).toMatchObject([
    { type: 'attemptReleased', fence: fence(2), reason: 'its machine is outside its hours' },
    { type: 'modelState', state: 'failed', reason: 'its machine is outside its hours' },
  ]);
});
