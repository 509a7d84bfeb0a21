import { expect, it } from 'vitest';

import { createTrustRegistry } from '#actors/quorum/trust-registry.ts';
import { LEVEL } from '#contract/level.ts';
import { NO_RULES } from '#contract/pools/pool-rules.ts';
import type { DeviceRow } from '#store/rows.ts';

const machine = (id: string, trusted: boolean): DeviceRow => ({
  id,
  name: id,
  publicKey: '',
  state: 'present',
  sessionEpoch: 1,
  capabilities: null,
  lastSeenAt: null,
  enrolledAt: 0,
  principal: id,
  trusted,
});

it('the trust cache sees devices that joined after the module first ran', async () => {
  const devices = [machine('ours', true)];
  let now = 0;
  const state = createTrustRegistry(
    { listDevices: () => Promise.resolve(devices), poolRules: () => Promise.resolve(NO_RULES), reputations: () => Promise.resolve([]) },
    { now: () => now, wall: () => now },
  );
  const first = await state.page('render', 'wasm');
  expect(first.hasDeviceBesides([{ device: 'ours', principal: 'ours' }])).toBe(false);
  devices.push(machine('a colleague’s', false));
  now = 60_000;
  const second = await state.page('render', 'wasm');
  expect(second.hasDeviceBesides([{ device: 'ours', principal: 'ours' }])).toBe(true);
});

it('does not count a trusted device whose operating system cannot run the job', async () => {
  const mac = {
    ...machine('mac', true),
    capabilities: { os: 'darwin', kinds: ['process'], slots: 1, gpus: [], level: LEVEL },
  } as unknown as DeviceRow;
  const state = createTrustRegistry(
    { listDevices: () => Promise.resolve([mac]), poolRules: () => Promise.resolve(NO_RULES), reputations: () => Promise.resolve([]) },
    { now: () => 0, wall: () => 0 },
  );
  expect((await state.page('sh', 'process', { systems: ['linux'] })).hasPresentTrustedBesides(new Set())).toBe(false);
  expect((await state.page('sh', 'process', { systems: ['darwin'] })).hasPresentTrustedBesides(new Set())).toBe(true);
});

it('forgets retired voters, whose source still has only one vote, and reads one again when its vote is needed', async () => {
  const principal = 'temporary:slurm';
  const all = Array.from({ length: 10_001 }, (_, n) => ({ ...machine(`${n}`, false), principal }));
  let [now, listed] = [0, all];
  const listDevices = async (ids?: readonly string[]) =>
    ids?.map((id) => ({ ...machine(id, false), principal, retired: true as const })) ?? listed;
  const state = createTrustRegistry(
    { listDevices, poolRules: async () => NO_RULES, reputations: async () => [] },
    { now: () => now, wall: () => now },
  );
  const page = await state.page('render', 'wasm');
  listed = all.slice(0, 1);
  for (now of [60_000, 600_000, 700_000]) {
    await state.refresh();
    await page.recall([{ device: '1' }]);
  }
  expect(all.flatMap(({ id }) => (page.memberOf(id) ? id : []))).toEqual(['0', '1']);
  expect(page.hasDeviceBesides([{ device: '7', principal }])).toBe(false);
  await page.recall([{ device: '7' }]);
  expect(page.memberOf('7')).toMatchObject({ principal });
});

it('does not let a trusted device decide alone because an outdated agent lists no commands', async () => {
  const capabilities = { os: 'linux', kinds: ['wasm'], slots: 1, gpus: [], level: LEVEL - 1 };
  const devices = [machine('ours', true), { ...machine('desk', false), capabilities } as unknown as DeviceRow];
  const state = createTrustRegistry(
    { listDevices: () => Promise.resolve(devices), poolRules: () => Promise.resolve(NO_RULES), reputations: () => Promise.resolve([]) },
    { now: () => 0, wall: () => 0 },
  );
  expect((await state.page('sh', 'process')).hasDeviceBesides([{ device: 'ours', principal: 'ours' }])).toBe(true);
});
