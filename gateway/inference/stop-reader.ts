import { overlap } from '#contract/inference/reasoning-text.ts';

/**
 * Removes the stop string from the text of a request with `includeStop`, and reports which one it was. The agent has already ended the text
 * there, so only its end is examined.
 */
export class StopReader {
  readonly #stops: readonly string[];
  #held = '';

  constructor(stops: readonly string[]) {
    this.#stops = stops;
  }

  /** Returns the text up to a suffix that is a stop string or may become one. */
  push(text: string): string {
    if (this.#stops.length === 0) return text;
    const all = this.#held + text;
    const held = Math.max(...this.#stops.map((stop) => (all.endsWith(stop) ? stop.length : overlap(all, stop))));
    this.#held = all.slice(all.length - held);
    return all.slice(0, all.length - held);
  }

  /** Returns the rest of the text, and the stop string that followed it, if any. */
  end(reason: 'stop' | 'length'): { readonly text: string; readonly stop: string | null } {
    const held = this.#held;
    this.#held = '';
    const found = reason === 'stop' ? this.#stops.filter((stop) => held.endsWith(stop)) : [];
    // The longest one begins first.
    const [stop = null] = found.toSorted((a, b) => b.length - a.length);
    return { text: held.slice(0, held.length - (stop?.length ?? 0)), stop };
  }
}
