import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { afterEach, beforeEach, describe, expect, it } from 'vitest';

import { heatJudge } from '#agent/telemetry/heat.ts';
import { macPower, readVitals } from '#agent/telemetry/vitals.ts';
import { isTooHot } from '#contract/agent/vitals.ts';

const judgeHeat = heatJudge({ now: () => 0 });
let root = '';

beforeEach(async () => {
  root = await mkdtemp(path.join(tmpdir(), 'vitals-'));
});
afterEach(() => rm(root, { recursive: true, force: true }));

async function file(name: string, text: string): Promise<void> {
  const at = path.join(root, 'sys/class', name);
  await mkdir(path.dirname(at), { recursive: true });
  await writeFile(at, `${text}\n`);
}

async function power(): Promise<string> {
  return (await readVitals({ folder: root, platform: 'linux', root, judgeHeat })).power;
}

describe('power on Linux', () => {
  it('is unknown where nothing can be read', async () => {
    expect(await power()).toBe('unknown');
  });

  it('is mains on a machine whose kernel knows no supplies, or no battery', async () => {
    await mkdir(path.join(root, 'sys/class/net'), { recursive: true });
    expect(await power()).toBe('mains');
    await file('power_supply/hid-mouse/type', 'Battery');
    await file('power_supply/hid-mouse/scope', 'Device');
    expect(await power()).toBe('mains');
  });

  it('is battery while one discharges or the supply is off line, mains when one is on line', async () => {
    await file('power_supply/BAT0/type', 'Battery');
    expect(await power()).toBe('unknown');
    await file('power_supply/AC/type', 'Mains');
    await file('power_supply/AC/online', '0');
    expect(await power()).toBe('battery');
    await file('power_supply/AC/online', '1');
    expect(await power()).toBe('mains');
    await file('power_supply/BAT0/status', 'Discharging');
    await file('power_supply/AC/online', '0');
    expect(await power()).toBe('battery');
  });
});

describe('power elsewhere', () => {
  it('is read from the output of the system', () => {
    expect(macPower("Now drawing from 'AC Power'\n")).toBe('mains');
    expect(macPower("Now drawing from 'Battery Power'\n -InternalBattery-0 81%")).toBe('battery');
    expect(macPower('')).toBe('unknown');
  });
});

describe('heat and disk', () => {
  it('are the hottest zone and the free bytes, or null', async () => {
    expect(await readVitals({ folder: path.join(root, 'gone'), platform: 'linux', root, judgeHeat })).toMatchObject({
      celsius: null,
      diskFreeBytes: null,
    });
    await file('thermal/thermal_zone0/temp', '41500');
    await file('thermal/thermal_zone1/temp', '63000');
    const { celsius, diskFreeBytes } = await readVitals({ folder: root, platform: 'linux', root, judgeHeat });
    expect(celsius).toBe(63);
    expect(diskFreeBytes).toBeGreaterThan(0);
  });
});

describe('a machine is too hot', () => {
  function thermometer() {
    let now = 0;
    const judge = heatJudge({ now: () => now });
    return async (afterMs: number, celsius: number) => {
      now += afterMs;
      await file('thermal/thermal_zone0/temp', `${celsius}000`);
      return { ...(await readVitals({ folder: root, platform: 'linux', root, judgeHeat: judge })), owner: 'away' } as const;
    };
  }

  it('only when the heat has lasted for 20 seconds, and still shows its present temperature', async () => {
    const read = thermometer();
    expect(await read(0, 99)).toMatchObject({ celsius: 84, measuredCelsius: 99 });
    const readings = [
      await read(3_000, 70),
      await read(1, 96),
      await read(19_999, 96),
      await read(1, 97),
      await read(1, 86),
      await read(1, 60),
    ];
    expect(readings.map(({ celsius }) => celsius)).toEqual([70, 84, 84, 96, 86, 60]);
  });

  const trip = (type: string, celsius: number) => ({
    'thermal/thermal_zone0/trip_point_0_type': type,
    'thermal/thermal_zone0/trip_point_0_temp': `${celsius}000`,
  });
  it.each([
    [107, trip('critical', 110)],
    [82, trip('hot', 85)],
    [95, trip('critical', -274)],
    [95, trip('active', 80)],
    [102, { 'thermal/thermal_zone0/type': 'x86_pkg_temp', 'hwmon/hwmon3/name': 'coretemp', 'hwmon/hwmon3/temp1_crit': '105000' }],
  ])('from %d °C, relative to the limit of its chip', async (celsius, files) => {
    for (const [name, text] of Object.entries(files)) await file(name, text);
    const read = thermometer();
    await read(0, celsius);
    expect([isTooHot(await read(20_000, celsius), false), isTooHot(await read(1, celsius - 1), false)]).toEqual([true, false]);
  });
});
