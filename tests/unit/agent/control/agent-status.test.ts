import { readdir, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { expect, it, onTestFinished } from 'vitest';

import { stateOf } from '#agent/control/agent-status.ts';
import { changeLimits, readLimits } from '#agent/control/limits-file.ts';
import { LimitsWatch } from '#agent/control/limits-watch.ts';
import { askAgent, openRequests, takeRequests } from '#agent/control/requests.ts';
import type { RunningShard, LinkActivity } from '#agent/link/link.protocol.ts';
import { openStateFolder } from '#agent/state/state-folder.ts';
import { UNKNOWN_VITALS, type Vitals } from '#contract/agent/vitals.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { waitUntil } from '#tests/support/wait-until.ts';

const AWAY: Vitals = { ...UNKNOWN_VITALS, power: 'mains', owner: 'away' };
const IDLE: LinkActivity = { isConnected: true, isDraining: false, isTooHot: false, vitals: AWAY, shards: [], hasVotes: false };
const shard = (suspended: boolean): RunningShard[] => [{ suspended } as RunningShard];

it('calls a machine available only if it would take work and has none', () => {
  const state = (activity: Partial<LinkActivity>, vitals: Partial<Vitals> = {}, busy = false): string =>
    stateOf({ ...IDLE, ...activity, vitals: { ...AWAY, ...vitals } }, [{ model: 'm', memoryBytes: 1, busy, requests: 0, tenants: [] }])
      .state;
  expect(state({})).toBe('available');
  expect([state({ shards: shard(false) }), state({}, {}, true)]).toEqual(['working', 'working']);
  expect(state({ shards: shard(false) }, { owner: 'present' })).toBe('working');
  expect([state({ shards: shard(true) }, { owner: 'present' }), state({}, { owner: 'unknown' })]).toEqual(['in-use', 'in-use']);
  expect(state({}, { owner: 'present', paused: { until: 5 }, outsideHours: true })).toBe('outside-hours');
  expect(state({ isConnected: false }, { paused: { until: null } })).toBe('paused');
  expect([state({ isDraining: true }), state({ isConnected: false })]).toEqual(['drained', 'offline']);
  expect([state({}, { power: 'battery' }), state({ isTooHot: true }), state({}, { diskFreeBytes: 0 })]).toEqual(Array(3).fill('paused'));
});

it('applies the hours with each reading, and pauses the machine while its limits cannot be read', async () => {
  const folder = await temporaryFolder('limits');
  let now = new Date(2026, 5, 1, 18, 59).getTime();
  const limits = new LimitsWatch(() => now, AWAY, await changeLimits(folder, { hours: '19:00-07:00' }));
  expect(limits.vitals).toMatchObject({ outsideHours: true, paused: { until: now + 60_000 } });
  now += 60_000;
  const closes = { at: now + 12 * 3_600_000, until: now + 24 * 3_600_000 };
  expect(limits.vitals).toEqual({ ...AWAY, closes, limits: [{ hours: '19:00-07:00' }] });
  await writeFile(path.join(folder, 'limits.json'), '{"hours":');
  limits.setOwn(await readLimits(folder));
  expect(limits.vitals.paused).toEqual({ until: null });
  limits.setOwn(await changeLimits(folder, { cores: null }));
  expect(limits.vitals).toEqual({ ...AWAY, limits: [{ ownerAny: 'forbid' }] });
});

it('answers concurrent requests, ignores files that name no verb, and leaves nothing behind', async () => {
  const folder = await temporaryFolder('requests');
  const opened = await openStateFolder(folder);
  onTestFinished(() => opened.release());
  await openRequests(folder);
  await writeFile(path.join(folder, 'requests', 'other.run'), 'true');
  const asked = Promise.all([askAgent(folder, 'status'), askAgent(folder, 'clean')]);
  await waitUntil('both wait', async () => (await readdir(path.join(folder, 'requests'))).length === 3);
  for (const request of await takeRequests(folder)) await request.reply({ did: request.verb });
  expect(await asked).toEqual([{ did: 'status' }, { did: 'clean' }]);
  expect(await readdir(path.join(folder, 'requests'))).toEqual(['other.run']);
});

it('does not call a user present whose programs keep the machine busy', () => {
  const reason = (isUnattended: boolean): string => stateOf({ ...IDLE, vitals: { ...AWAY, owner: 'present' } }, [], isUnattended).reason;
  expect([reason(true), reason(false)]).toEqual([expect.stringContaining('programs'), expect.stringContaining('is present')]);
});
