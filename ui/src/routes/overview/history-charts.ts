import type { GridHistory } from '#contract/api/history.ts';

import type { PlotLine } from '../../charts/time-plot.ts';

export interface Chart<Name extends string = keyof GridHistory['series']> {
  readonly title: string;
  readonly lines: readonly (PlotLine & { readonly series: Name; readonly label: string })[];
  /** The chart's values are counts per step, so the legend shows their sum instead of the latest. */
  readonly isCount?: true;
}

const CHARTS: readonly Chart[] = [
  { title: 'Devices', lines: [{ series: 'devices', label: 'connected', colour: 'verdigris', filled: true }] },
  {
    title: 'Cores',
    lines: [
      { series: 'coresClaimed', label: 'claimed', colour: 'cobalt', filled: true },
      { series: 'cores', label: 'connected', colour: 'neutral' },
    ],
  },
  {
    title: 'GPUs',
    lines: [
      { series: 'gpusBusy', label: 'in use', colour: 'sky', filled: true },
      { series: 'gpus', label: 'connected', colour: 'neutral' },
    ],
  },
  {
    title: 'Queue',
    lines: [
      { series: 'shardsPending', label: 'shards waiting', colour: 'neutral' },
      { series: 'shardsRunning', label: 'running or queued', colour: 'cobalt', filled: true },
    ],
  },
  { title: 'Tokens per second', lines: [{ series: 'tokensPerSecond', label: 'generated', colour: 'verdigris', filled: true }] },
  {
    title: 'Failures',
    isCount: true,
    lines: [
      { series: 'failedAttempts', label: 'attempts', colour: 'signal', filled: true },
      { series: 'lostAttempts', label: 'lost attempts', colour: 'amber' },
      { series: 'failedCompletions', label: 'completions', colour: 'sky' },
    ],
  },
];

/** The newest step may not have its first sample yet, so the one before it counts as current too. */
const CURRENT_STEPS = 2;

/** The figure in a legend: the sum of a count, and the current value of anything else. Null if it was not recorded. */
export function headline(values: readonly (number | null)[], isCount: boolean): number | null {
  const known = (isCount ? values : values.slice(-CURRENT_STEPS)).filter((value) => value !== null);
  return isCount && known.length > 0 ? known.reduce((sum, value) => sum + value, 0) : (known.at(-1) ?? null);
}

export function timesOf({ from, stepMs, series }: GridHistory): number[] {
  return series.devices.map((_, n) => from + n * stepMs);
}

const MIN_POINTS = 30;

/**
 * Drops the points before the last `spanMs`, and the time before the first sample, so that the charts of a new grid are not squeezed
 * against their right edge.
 */
export function withoutLeadingGap({ from, stepMs, series }: GridHistory, spanMs = Number.POSITIVE_INFINITY): GridHistory {
  const first = series.devices.findIndex((value) => value !== null);
  const { length } = series.devices;
  const dropped = Math.max(0, Math.min(first, length - MIN_POINTS), length - spanMs / stepMs);
  const kept = Object.fromEntries(Object.entries(series).map(([name, values]) => [name, values.slice(dropped)]));
  return { from: from + dropped * stepMs, stepMs, series: kept as GridHistory['series'] };
}

/** The charts that have a value above zero. */
export function chartsWithData({ series }: GridHistory): Chart[] {
  return CHARTS.filter(({ lines }) => lines.some((line) => series[line.series].some((value) => (value ?? 0) > 0)));
}
