import type { CustomBatchingPrioritizationStrategy } from 'node-llama-cpp';

/** How the rows of a batch are computed; set before each batch. */
export interface RowOrder {
  /** Those of different sequences one after the other instead of together. */
  apart: boolean;
}

/**
 * Puts the rows of a batch into the order of their sequences: llama.cpp computes rows together when their sequence ids follow one another, and
 * whose sampling ends first would otherwise stand first. Against that order it computes each of them by itself.
 *
 * @param sequenceIds the sequence of each item, or undefined when the engine does not let us know; then their order stays
 * @param onBatch called as each batch begins
 */
export function createBatchOrder(
  rows: RowOrder,
  sequenceIds: (count: number) => readonly number[] | undefined,
  onBatch: () => void,
): CustomBatchingPrioritizationStrategy {
  return ({ items }) => {
    onBatch();
    const ids = sequenceIds(items.length);
    const all = items.map((item, index) => ({ item, processAmount: item.tokens.length, id: ids?.[index] ?? index }));
    return all.sort((a, b) => (rows.apart ? b.id - a.id : a.id - b.id));
  };
}

/**
 * The sequence ids out of a field of the engine's context that is not part of its API, and undefined when that field is not
 * what it was in the version this was written for.
 */
export function queuedSequenceIds(context: unknown, count: number): readonly number[] | undefined {
  const queued: unknown = (context as { _queuedDecodes?: unknown } | undefined)?._queuedDecodes;
  if (!Array.isArray(queued) || queued.length !== count) return undefined;
  const ids = queued.map((decode: unknown) => (decode as { sequenceId?: unknown } | null)?.sequenceId);
  return ids.every((id) => typeof id === 'number') ? ids : undefined;
}
