import { type Automaton, automatonOf, sizeOf } from './automaton.ts';
import { Effort, TooComplex } from './effort.ts';
import { UnreadPattern } from './pattern.ts';

export interface Compiled {
  /** Or why there is none. */
  readonly automaton: Automaton | string;
  /** What it took. */
  readonly steps: number;
}

/** For the patterns of one text. */
const MOST_STEPS = 60_000;
/** Characters, or what takes as much memory: some megabytes. */
const MOST_KEPT = 10_000_000;
/** What a state, a move or a range takes, in characters. */
const CHARACTERS_IN_PLACE = 100;

/** Automata by their patterns, as the same tools come with each request of a conversation. The oldest go when there is too much of them. */
export class KeptAutomata {
  readonly #known = new Map<string, Compiled>();
  #size = 0;

  /** Characters, or what takes as much memory. */
  get size(): number {
    return this.#size;
  }

  /** What is refused is kept too: it took longest. */
  of(patterns: readonly string[]): Compiled {
    const key = JSON.stringify(patterns);
    const known = this.#known.get(key);
    if (known !== undefined) return known;
    const made = compiled(patterns);
    this.#known.set(key, made);
    this.#size += weightOf(key, made);
    for (const [oldest, old] of this.#known) {
      if (this.#size <= MOST_KEPT) break;
      this.#known.delete(oldest);
      this.#size -= weightOf(oldest, old);
    }
    return made;
  }
}

function compiled(patterns: readonly string[]): Compiled {
  const effort = new Effort(MOST_STEPS);
  const result = (automaton: Automaton | string): Compiled => ({ automaton, steps: MOST_STEPS - effort.left });
  try {
    return result(automatonOf(patterns, effort));
  } catch (error) {
    if (error instanceof TooComplex) return result('the pattern is too complex to be enforced');
    if (error instanceof UnreadPattern) return result(`the pattern cannot be enforced here: ${error.message}`);
    throw error;
  }
}

function weightOf(key: string, { automaton }: Compiled): number {
  return key.length + CHARACTERS_IN_PLACE * (1 + (typeof automaton === 'string' ? 0 : sizeOf(automaton)));
}
