import { expect, it } from 'vitest';

import { readCapabilities } from '#agent/capabilities.ts';
import { heatJudge } from '#agent/telemetry/heat.ts';
import { AgentHello, FromAgent } from '#contract/agent/agent-link.ts';
import { UNKNOWN_VITALS, type Vitals } from '#contract/agent/vitals.ts';

import { openScene } from './scene.ts';

const ODD_NUMBERS = [Number.NaN, Infinity, -Infinity, -273, 0.5, 511, 2 ** 63];

const vitalsWith = (odd: number): Vitals => ({
  ...UNKNOWN_VITALS,
  power: 'mains',
  celsius: odd,
  measuredCelsius: odd,
  diskFreeBytes: odd,
  diskRoomBytes: odd,
  gpuUsedBytes: [odd, 7],
  gpuCelsius: [odd, 7],
  gpuWatts: [odd, 7],
  wake: { lans: [{ mac: 'none', subnet: '' }], timeZone: 'UTC' },
});

it.each(ODD_NUMBERS)('sensors that read %d do not keep an agent from connecting', async (odd) => {
  const scene = await openScene({ more: { vitals: vitalsWith(odd), readLoad: () => ({ load: odd, memoryFreeBytes: odd }) } });
  expect(AgentHello.safeParse(scene.hello()).error).toBeUndefined();
  scene.machine.vitals = { ...vitalsWith(odd), power: 'battery' };
  scene.events.onOpen({ resumed: false });
  await scene.pass(20_000);
  expect(scene.heartbeats.map(({ vitals }) => vitals?.power)).toContain('battery');
  expect(FromAgent.array().safeParse(scene.heartbeats).error).toBeUndefined();
});

it('reports a vast disk as large, and only the impossible readings as unknown', async () => {
  const { hello } = await openScene({ more: { vitals: vitalsWith(2 ** 63) } });
  expect(hello().vitals).toMatchObject({ power: 'mains', diskFreeBytes: Number.MAX_SAFE_INTEGER, celsius: null, gpuCelsius: [null, 7] });
  expect(heatJudge({ now: () => 0 })([{ celsius: 511 }, { celsius: 60 }])).toEqual({ celsius: 60 });
});

it.each(ODD_NUMBERS)('a GPU of %d bytes does not keep an agent from starting', (odd) => {
  const gpu = { name: 'card', backend: 'vulkan', memoryBytes: odd, reservedBytes: odd, driver: '', withheld: true } as const;
  const { gpus } = readCapabilities({ version: '1', slots: 1, models: [], takesModels: false, sequences: 1, kinds: [], gpus: [gpu] });
  expect(gpus).toMatchObject([{ name: 'card', withheld: true }]);
});
