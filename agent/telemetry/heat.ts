import { readdir, readFile } from 'node:fs/promises';
import path from 'node:path';

import { COOLED_CELSIUS, HOT_CELSIUS, type Vitals } from '#contract/agent/vitals.ts';
import type { Clock } from '#runtime/actor/host.ts';

/**
 * Coordinators of all versions compare `celsius` with fixed thresholds. Above `WARM_CELSIUS` the agent therefore reports only heat that has
 * lasted, on a scale on which each chip's own limit is `SCALE_LIMIT`.
 */

const WARM_CELSIUS = COOLED_CELSIUS - 1;
/** The kernel shuts down at a critical limit, so work stops some degrees earlier. */
const SCALE_LIMIT = HOT_CELSIUS + 3;
const LASTS_MS = 20_000;

export interface Temperature {
  readonly celsius: number;
  readonly limit?: number | undefined;
}

const isPossible = ({ celsius }: Temperature): boolean => celsius > -100 && celsius < 400;
const textOf = (...file: string[]): Promise<string> => readFile(path.join(...file), 'utf8').catch(() => '');
const degreesOf = async (...file: string[]): Promise<number> => Number.parseInt(await textOf(...file), 10) / 1_000;

async function entries(folder: string, name: RegExp): Promise<string[]> {
  return (await readdir(folder).catch(() => [])).filter((each) => name.test(each)).map((each) => path.join(folder, each));
}

async function limitOf(root: string, zone: string): Promise<number | undefined> {
  const limits: number[] = [];
  for (const trip of await entries(zone, /^trip_point_\d+_type$/))
    if (/^(?:hot|critical)/.test(await textOf(trip))) limits.push(await degreesOf(trip.replace(/type$/, 'temp')));
  // The zone of an Intel processor has no such trip point.
  if ((await textOf(zone, 'type')).startsWith('x86_pkg_temp'))
    for (const chip of await entries(path.join(root, 'sys/class/hwmon'), /^hwmon/))
      if ((await textOf(chip, 'name')).startsWith('coretemp')) limits.push(await degreesOf(chip, 'temp1_crit'));
  // Firmware fills unused trip points with impossible values.
  return limits.filter((limit) => limit >= 80 && limit <= 130).sort((a, b) => a - b)[0];
}

const limitsOfZones = new Map<string, number | undefined>();

/** The thermal zones of Linux that can be read. */
export async function readZones(root: string): Promise<Temperature[]> {
  const read = async (zone: string): Promise<Temperature> => {
    if (!limitsOfZones.has(zone)) limitsOfZones.set(zone, await limitOf(root, zone));
    return { celsius: await degreesOf(zone, 'temp'), limit: limitsOfZones.get(zone) };
  };
  const zones = await Promise.all((await entries(path.join(root, 'sys/class/thermal'), /^thermal_zone/)).map(read));
  return zones.filter(isPossible);
}

export type JudgeHeat = (sensors: readonly Temperature[]) => Pick<Vitals, 'celsius' | 'measuredCelsius'>;

export function heatJudge(clock: Pick<Clock, 'now'>): JudgeHeat {
  /** Starts with the last reading that is at least `LASTS_MS` old. */
  let readings = [{ at: -Infinity, scaled: WARM_CELSIUS }];
  return (all) => {
    const sensors = all.filter(isPossible);
    if (sensors.length === 0) return { celsius: null };
    const now = clock.now();
    const measured = Math.max(...sensors.map(({ celsius }) => celsius));
    readings.push({ at: now, scaled: Math.max(...sensors.map(({ celsius, limit = SCALE_LIMIT }) => celsius + (SCALE_LIMIT - limit))) });
    readings = readings.slice(readings.findLastIndex(({ at }) => now - at >= LASTS_MS));
    const lasting = Math.min(...readings.map(({ scaled }) => scaled));
    const celsius = lasting > WARM_CELSIUS ? lasting : Math.min(measured, WARM_CELSIUS);
    return { celsius, ...(celsius !== measured && { measuredCelsius: measured }) };
  };
}
