import type { MapCell } from '#contract/api/cluster-map.ts';

import type { Palette } from '../../../charts/palette.ts';
import { loadText, withUnit } from '../device-labels.ts';

export const COLOURINGS = ['state', 'load', 'gpu', 'temperature', 'power', 'reputation'] as const;
export type Colouring = (typeof COLOURINGS)[number];

/** A reading that the map can colour by. */
export interface Metric {
  readonly label: string;
  readonly unit: string;
  readonly value: (cell: MapCell) => number | null;
  /** The ends of the colour ramp. Values beyond them have the end's colour. */
  readonly from: number;
  readonly to: number;
  /** The colour of the ramp's high end; the low end is a trace of it. */
  readonly colour: keyof Palette & ('copper' | 'sky' | 'verdigris');
  /** Devices that are drawn with a pattern instead. */
  readonly mark?: { readonly label: string; readonly kind: 'retrying' | 'failed'; readonly applies: (cell: MapCell) => boolean };
  /** The table lists the lowest values first. */
  readonly ascending?: true;
}

export const METRICS: Readonly<Record<Exclude<Colouring, 'state'>, Metric>> = {
  load: { label: 'Load average', unit: '%', value: (cell) => cell.load, from: 0, to: 100, colour: 'verdigris' },
  gpu: { label: 'GPU memory', unit: '%', value: (cell) => cell.gpuMemory, from: 0, to: 100, colour: 'sky' },
  temperature: {
    label: 'Temperature',
    unit: '°C',
    value: (cell) => cell.celsius,
    from: 30,
    to: 90,
    colour: 'copper',
    mark: { label: 'too hot', kind: 'failed', applies: (cell) => cell.status === 'too hot' },
  },
  power: {
    label: 'GPU power',
    unit: 'W',
    value: (cell) => cell.watts,
    from: 0,
    to: 600,
    colour: 'copper',
    mark: { label: 'on battery', kind: 'retrying', applies: (cell) => cell.onBattery },
  },
  reputation: {
    label: 'Reputation',
    unit: '%',
    value: (cell) => cell.reputation,
    from: 50,
    to: 100,
    colour: 'verdigris',
    ascending: true,
    mark: { label: 'quarantined', kind: 'failed', applies: (cell) => cell.quarantined },
  },
};

/** A cell's value with its unit. */
export function formatReading(metric: Metric, cell: MapCell): string {
  return metric === METRICS.load ? loadText(cell.load) : withUnit(metric.value(cell), metric.unit);
}

export const RAMP_STEPS = 12;
const MIN_RAMP_PERCENT = 12;

export function rampStep({ from, to }: Metric, value: number): number {
  return Math.max(0, Math.min(RAMP_STEPS - 1, Math.floor(((value - from) / (to - from)) * RAMP_STEPS)));
}

/** A CSS colour between `low` and `high`. In OKLab, because a mix in OKLCH passes through other hues. */
export function rampColour(step: number, low: string, high: string): string {
  const percent = MIN_RAMP_PERCENT + (step / (RAMP_STEPS - 1)) * (100 - MIN_RAMP_PERCENT);
  return `color-mix(in oklab, ${high} ${Math.round(percent)}%, ${low})`;
}

/** Sorts indexes of cells, the most notable first: marked devices, then by value, and unknown values last. Ties keep their order. */
export function rankByMetric(indexes: readonly number[], cells: readonly MapCell[], metric: Metric): number[] {
  const first = -(2 ** 20);
  const last = 2 ** 20;
  const ranks = cells.map((cell) => {
    const value = metric.value(cell);
    if (metric.mark?.applies(cell) === true) return first;
    return value === null ? last : value * (metric.ascending ? 1 : -1);
  });
  return indexes.toSorted((a, b) => (ranks[a] ?? last) - (ranks[b] ?? last));
}
