import { type ResourceSample, SAMPLE_EVERY_MS } from '#contract/agent/attempt-report.ts';
import type { ResourceUse } from '#contract/api/history.ts';

const MAX_POINTS = 180;
/** At this step the points cover a day. Older points are then dropped. */
const MAX_STEP_MS = 256 * SAMPLE_EVERY_MS;

/** Samples in constant memory: a point summarizes the samples of one step, and the step doubles whenever the series is full. */
export class ResourceSeries {
  #stepMs = SAMPLE_EVERY_MS / 2;
  /**
   * Four numbers for each point: its last time, the sum and the number of its CPU readings, and its peak memory. Objects would take three
   * times the memory.
   */
  #points: number[] = [];

  add(at: number, { cores, memoryBytes }: ResourceSample): void {
    this.#merge([at, cores ?? 0, cores === null ? 0 : 1, memoryBytes]);
    while (this.#points.length > 4 * MAX_POINTS && this.#stepMs < MAX_STEP_MS) {
      const fine = this.#points.splice(0);
      this.#stepMs *= 2;
      while (fine.length > 0) this.#merge(fine.splice(0, 4));
    }
    if (this.#points.length > 4 * MAX_POINTS) this.#points.splice(0, 4);
  }

  read(): ResourceUse {
    const column = (offset: number): number[] => this.#points.filter((_, n) => n % 4 === offset);
    const readings = column(2);
    return { times: column(0), cores: column(1).map((sum, n) => (readings[n] ? sum / readings[n] : null)), memoryBytes: column(3) };
  }

  #merge([at = 0, sum = 0, readings = 0, peak = 0]: readonly number[]): void {
    // A clock that was set back adds to the last point, so that the times stay in order.
    const isNewStep = Math.floor(at / this.#stepMs) > Math.floor((this.#points.at(-4) ?? Number.NEGATIVE_INFINITY) / this.#stepMs);
    const [lastAt = 0, lastSum = 0, lastReadings = 0, lastPeak = 0] = isNewStep ? [] : this.#points.splice(-4);
    this.#points.push(Math.max(lastAt, at), lastSum + sum, lastReadings + readings, Math.max(lastPeak, peak));
  }
}
