import { SHARD_STATES } from '#contract/jobs/job-states.ts';
import { MAX_SHARDS } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';

/**
 * A cursor is the set of shards whose results a client has, written like `0-41,43`. Its gaps are shards that were unfinished when a later
 * one was delivered, so the limit of unfinished shards bounds its size.
 */

/** Ascending ranges that do not touch, each from `from` to before `to`. */
export type Delivered = readonly (readonly [from: number, to: number])[];

/** @throws GridError BAD_REQUEST */
export function parseCursor(cursor: string): Delivered {
  let end = -1;
  return (cursor === '' ? [] : cursor.split(',')).map((part) => {
    const [, first, last = first] = /^(\d{1,7})(?:-(\d{1,7}))?$/.exec(part) ?? [];
    const from = Number(first);
    const to = Number(last) + 1;
    if (!(from > end && to > from && to <= MAX_SHARDS)) {
      throw new GridError('BAD_REQUEST', 'cursor: this is not a position in the results', {
        path: 'cursor',
        fix: 'pass the `cursor` of the previous response, or "" to start',
      });
    }
    end = to;
    return [from, to];
  });
}

/** The cursor that also covers these shards. */
export function cursorAfter(delivered: Delivered, indexes: readonly number[]): string {
  const merged: [number, number][] = [];
  for (const [from, to] of [...delivered, ...indexes.map((index) => [index, index + 1] as const)].sort(([a], [b]) => a - b)) {
    const last = merged.at(-1);
    if (last !== undefined && from <= last[1]) last[1] = Math.max(last[1], to);
    else merged.push([from, to]);
  }
  return merged.map(([from, to]) => (to === from + 1 ? from : `${from}-${to - 1}`)).join(',');
}

const FINISHED = SHARD_STATES.map((state) => state === 'provisional' || state === 'sealed' || state === 'failed');

/** The lowest finished shards that were not delivered. `states` has each shard's index in SHARD_STATES. */
export function undelivered(states: Uint8Array, delivered: Delivered, limit: number): number[] {
  const found: number[] = [];
  let index = 0;
  for (const [from, to] of [...delivered, [states.length, states.length] as const]) {
    for (const end = Math.min(from, states.length); index < end && found.length < limit; index++) {
      if (FINISHED[states[index] ?? 0] === true) found.push(index);
    }
    index = to;
  }
  return found;
}
