/** A device's time is the median of this many of its last shards. */
const SAMPLES_PER_DEVICE = 5;
/** Shorter times consist mostly of queues and transfers, and say little about a machine. */
const MIN_MEASURED_MS = 5_000;
/** An attempt is overdue after this many times its expected time. */
export const OVERDUE = 1.5;

/** The run times of a job's last shards on each device, as the coordinator measured them, in ms. */
export type Samples = ReadonlyMap<string, readonly number[]>;

export interface Durations {
  /** The time of a shard on the median device. Null if it is not known yet. */
  readonly typicalMs: number | null;
  /** Each measured device's time, divided by the typical time. */
  readonly slowness: ReadonlyMap<string, number>;
}

export function withSample(samples: readonly number[] | undefined, ms: number): number[] {
  return [...(samples?.slice(1 - SAMPLES_PER_DEVICE) ?? []), ms];
}

/**
 * Estimates a job's shard times. Each device counts once, however many results it has returned, and so do the overdue devices that have
 * returned none. A minority that answers without computing therefore cannot make the other devices look slow.
 */
export function durationsOf(samples: Samples, running: readonly { readonly device: string; readonly progressMs: number }[]): Durations {
  const times = Array.from(samples, ([device, own]) => [device, lowerMedian(own)] as const);
  const typicalMs = Math.max(1, lowerMedian(times.map(([, ms]) => ms)));
  const late = running.filter(({ device, progressMs }) => !samples.has(device) && progressMs > OVERDUE * typicalMs);
  if (samples.size === 0 || new Set(late.map(({ device }) => device)).size > samples.size) return { typicalMs: null, slowness: new Map() };
  const measured = times.filter(([, ms]) => Math.max(ms, typicalMs) >= MIN_MEASURED_MS);
  return { typicalMs, slowness: new Map(measured.map(([device, ms]) => [device, Math.max(1, ms) / typicalMs])) };
}

function lowerMedian(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor((values.length - 1) / 2)] ?? 0;
}
