import type { ResourceUse } from '#contract/api/history.ts';
import { GridError } from '#runtime/errors.ts';
import { sizeText } from '#sdk/client/pack/amounts.ts';
import { durationText } from '#sdk/client/run-flags/units.ts';

const BARS = '▁▂▃▄▅▆▇█';
const MAX_BARS = 45;

/** Ignores the errors that mean no usage figures: a shard or device may have none, and a device's need an admin key. */
export function unlessUnavailable(error: unknown): undefined {
  if (!(error instanceof GridError && (error.code === 'NOT_FOUND' || error.code === 'FORBIDDEN'))) throw error;
}

function sparkline(label: string, values: readonly number[], text: (value: number) => string): string[] {
  const peak = Math.max(...values);
  const perBar = Math.ceil(values.length / MAX_BARS);
  const bars = values.flatMap((_, n) =>
    n % perBar === 0 ? BARS[Math.round((7 * Math.max(...values.slice(n, n + perBar))) / (peak || 1))] : [],
  );
  return values.length === 0 ? [] : [`  ${label}  ${bars.join('')}  ${text(values.at(-1) ?? 0)}, at most ${text(peak)}`];
}

/** CPU and memory as sparklines from zero to their peak, with their latest values. Empty without samples. */
export function resourceLines(title: string, { times, cores, memoryBytes }: ResourceUse, cpuUnit = 'cores'): string[] {
  const known = cores.filter((value) => value !== null);
  const lines = [...sparkline('CPU   ', known, (value) => `${value.toFixed(2)} ${cpuUnit}`), ...sparkline('memory', memoryBytes, sizeText)];
  return lines.length === 0
    ? []
    : [`${title}, the last ${durationText(Math.round(((times.at(-1) ?? 0) - (times[0] ?? 0)) / 1_000))}:`, ...lines];
}
