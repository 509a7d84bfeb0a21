import { backoffMs } from '#runtime/actor/backoff.ts';

import { RETRY_MS } from '../model-pool.state.ts';

/** `refused`: the device had no memory for the stage. `crash`: a loaded stage ended or hung. `load`: the stage did not load. */
export type FailureKind = 'refused' | 'crash' | 'load';

/** `maxMs` is shorter than a split replica's wait for a replacement, so a machine whose stage crashed can take that stage again. */
const BACKOFF = { minMs: 100, maxMs: 2_000 };
const FORGET_FAILURE_MS = 600_000;
const SUSPECT_MS = 3_600_000;

/** The recent failures of one model's stages, by device. Times are monotonic, in ms. */
export class StageFailures {
  readonly #failures = new Map<
    string,
    { readonly at: number; readonly count: number; readonly kind: FailureKind; readonly until: number }
  >();
  readonly #suspects = new Map<string, number>();

  /** @param isServing clients wait for the stage, so a first failed load is tried again soon */
  record(device: string, kind: FailureKind, isServing: boolean, now: number): void {
    for (const [other, { at }] of this.#failures) if (now - at >= FORGET_FAILURE_MS) this.#failures.delete(other);
    const before = this.#failures.get(device);
    const count = (before?.count ?? 0) + 1;
    const isLasting = kind === 'load' && (!isServing || before?.kind === 'load');
    const delayMs = isLasting ? RETRY_MS : backoffMs(count, BACKOFF);
    this.#failures.set(device, { at: now, count, kind, until: now + delayMs });
  }

  /** An audit has refuted a completion in which these devices took part. */
  suspect(devices: readonly string[], now: number): void {
    for (const device of devices) this.#suspects.set(device, now + SUSPECT_MS);
  }

  isSuspect(device: string, now: number): boolean {
    return now < (this.#suspects.get(device) ?? 0);
  }

  /** Whether the device gets no stage now. */
  isResting(device: string, now: number): boolean {
    return now < (this.#failures.get(device)?.until ?? 0);
  }

  /** Whether the device gets a stage only if no other can take it. */
  isLastResort(device: string, now: number): boolean {
    const { at = 0, count = 0 } = this.#failures.get(device) ?? {};
    return (count > 1 && now - at < FORGET_FAILURE_MS) || this.isSuspect(device, now);
  }
}
