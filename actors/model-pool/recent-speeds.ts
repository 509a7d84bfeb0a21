import type { ModelSpeed } from '#contract/inference/models.ts';

import type { DeviceSample, SpeedSample } from './model-pool.protocol.ts';

const MAX_SAMPLES = 100;
const MAX_AGE_MS = 15 * 60_000;

/** The latest samples of one pool. */
export class RecentSpeeds {
  readonly #samples: { readonly at: number; readonly sample: DeviceSample }[] = [];

  add(sample: DeviceSample, now: number): void {
    if (this.#samples.push({ at: now, sample }) > MAX_SAMPLES) this.#samples.shift();
  }

  at(now: number): DeviceSample[] {
    return this.#samples.filter(({ at }) => now - at < MAX_AGE_MS).map(({ sample }) => sample);
  }
}

export function speedOf(samples: readonly SpeedSample[]): ModelSpeed {
  return {
    samples: samples.length,
    tokensPerSecond: median(samples.flatMap(({ tokensPerSecond }) => tokensPerSecond ?? [])),
    firstTokenMs: median(samples.flatMap(({ firstTokenMs }) => firstTokenMs ?? [])),
  };
}

function median(values: readonly number[]): number | null {
  const sorted = values.toSorted((a, b) => a - b);
  const low = sorted[Math.ceil(sorted.length / 2) - 1];
  const high = sorted[Math.floor(sorted.length / 2)];
  return low === undefined || high === undefined ? null : (low + high) / 2;
}
