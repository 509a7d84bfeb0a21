import type { UsageRow } from '#store/usage.ts';

/** The usage of one completion. */
export interface UsedByAnswer extends Omit<UsageRow, 'requests'> {
  /** Another coordinator may resume the completion and record it again. */
  readonly outlives: boolean;
  /** 0 for a later piece of a request, and for an audit. Default: 1. */
  readonly requests?: number;
}

/** The store's counters have 32 bits. */
const MAX_TOKENS_PER_ENTRY = 2 ** 30;

/**
 * Usage entries that wait to be written. Completions that end in the same second and differ only in their tokens share an entry, because
 * writing an entry costs about as much as serving a short completion. A completion that may be recorded twice has its own entry, whose id
 * deduplicates it.
 */
export class UsageEntries {
  #closed: UsageRow[] = [];
  readonly #open = new Map<string, { -readonly [K in keyof UsageRow]: UsageRow[K] }>();

  get size(): number {
    return this.#closed.length + this.#open.size;
  }

  add({ outlives, requests = 1, ...answer }: UsedByAnswer): void {
    if (outlives) return void this.#closed.push({ ...answer, requests });
    const { tenant, apiKey, model, device, outcome, at, promptTokens, completionTokens } = answer;
    const groupKey = `${Math.floor(at / 1_000)}\0${tenant}\0${apiKey}\0${device}\0${outcome}\0${model}`;
    const entry = this.#open.get(groupKey);
    if (entry === undefined) return void this.#open.set(groupKey, { ...answer, requests });
    entry.requests += requests;
    entry.promptTokens += promptTokens;
    entry.completionTokens += completionTokens;
    if (Math.max(entry.promptTokens, entry.completionTokens) < MAX_TOKENS_PER_ENTRY) return;
    this.#closed.push(entry);
    this.#open.delete(groupKey);
  }

  /** The oldest entries, up to `max`. They no longer change, so a caller that is unsure whether they were written can write them again. */
  first(max: number): readonly UsageRow[] {
    this.#closed.push(...this.#open.values());
    this.#open.clear();
    return this.#closed.slice(0, max);
  }

  /** Takes entries of an earlier run that may not have been written. */
  restore(rows: readonly UsageRow[]): void {
    this.#closed = this.#closed.concat(rows);
  }

  /** All entries from position `start` on. As with `first`, they no longer change. */
  from(start: number): readonly UsageRow[] {
    // Closes the open entries.
    this.first(0);
    return this.#closed.slice(start);
  }

  /** Removes the first entries after they were written. */
  drop(count: number): void {
    this.#closed = this.#closed.slice(count);
  }
}
