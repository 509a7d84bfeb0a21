import type { ShardFailure } from './failure.ts';

/** Writes the reason of a failure from its fields. It needs no schema, so that the CLI starts without zod. */

/** Where a worker failed: during its start-up, at the item whose number it reported last, or (null) in a shard with no such report. */
export type FailurePlace = 'start' | number | null;

/** A failure of which only the reason is known. */
export function plainFailure(message: string): ShardFailure {
  return { cause: 'other', message };
}

export function workerReason(at: FailurePlace, cause: string): string {
  return `worker failed${at === 'start' ? ' to start' : at === null ? '' : ` at item ${at}`}: ${cause}`;
}

export function placeFields(at: FailurePlace): Pick<ShardFailure, 'worker' | 'item'> {
  return { worker: at === 'start' ? at : 'shard', ...(typeof at === 'number' && { item: at }) };
}

/** The first part of a reason: where a worker failed, and what happened. */
export function headlineOf({ message, worker, item }: ShardFailure): string {
  return worker === undefined ? message : workerReason(worker === 'start' ? worker : (item ?? null), message);
}

/** The rest of a reason. */
export function quoteNote({ quote }: Pick<ShardFailure, 'quote'>): string {
  return quote === undefined ? '' : `; its ${quote.stream} ends: ${quote.text}`;
}

/** Applies `change` to the texts that a machine or a program has chosen. */
export function mapTexts(
  { message, signal, quote, missingProgram, ...rest }: ShardFailure,
  change: (text: string) => string,
): ShardFailure {
  const changed = { ...(signal && { signal: change(signal) }), ...(quote && { quote: { ...quote, text: change(quote.text) } }) };
  return { ...rest, message: change(message), ...changed, ...(missingProgram && { missingProgram: change(missingProgram) }) };
}
