import { MIN_PERIOD_MS } from '#contract/deployments/limits.ts';

/** The checks that local and deployed entities share. */

export function checkTimer(name: string, inMs: number, repeat: boolean): void {
  if (!Number.isFinite(inMs)) throw new RangeError(`the timer '${name}' needs a finite delay, not ${inMs}`);
  if (repeat && inMs < MIN_PERIOD_MS)
    throw new RangeError(`the timer '${name}' can repeat every ${MIN_PERIOD_MS} ms at most, not every ${inMs} ms`);
}

export function repeatedStep(name: string): Error {
  return new Error(`this turn already has a step '${name}': give each step its own name, such as one with the id of its item`);
}

export function afterDeletion(): Error {
  return new Error('an entity cannot save or set a timer after `delete()`: its next message starts it without a state');
}
