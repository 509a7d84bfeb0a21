import { type Automaton, automatonOf, sizeOf } from './automaton.ts';
import { Effort, TooComplex } from './effort.ts';
import { UnsupportedPattern } from './pattern.ts';

export interface Compiled {
  /** The automaton, or the reason why there is none. */
  readonly automaton: Automaton | string;
  /** The effort that compiling it took. */
  readonly steps: number;
}

/** The effort limit for the patterns of one string. */
const MAX_STEPS = 60_000;
/** The cache's limit in characters, or the equivalent memory: some megabytes. */
const MAX_CACHE_SIZE = 10_000_000;
/** The memory of a state, a move or a range, in characters. */
const CHARACTERS_PER_ELEMENT = 100;

/** A cache of automata by their patterns, because each request of a conversation repeats the same tools. The oldest are evicted first. */
export class KeptAutomata {
  readonly #known = new Map<string, Compiled>();
  #size = 0;

  /** In characters, or the equivalent memory. */
  get size(): number {
    return this.#size;
  }

  /** Refusals are cached too, because they are the most expensive results. */
  of(patterns: readonly string[]): Compiled {
    const key = JSON.stringify(patterns);
    const known = this.#known.get(key);
    if (known !== undefined) return known;
    const made = compiled(patterns);
    this.#known.set(key, made);
    this.#size += weightOf(key, made);
    for (const [oldest, old] of this.#known) {
      if (this.#size <= MAX_CACHE_SIZE) break;
      this.#known.delete(oldest);
      this.#size -= weightOf(oldest, old);
    }
    return made;
  }
}

function compiled(patterns: readonly string[]): Compiled {
  const effort = new Effort(MAX_STEPS);
  const result = (automaton: Automaton | string): Compiled => ({ automaton, steps: MAX_STEPS - effort.left });
  try {
    return result(automatonOf(patterns, effort));
  } catch (error) {
    if (error instanceof TooComplex) return result('the pattern is too complex to be enforced');
    if (error instanceof UnsupportedPattern) return result(`the pattern cannot be enforced here: ${error.message}`);
    throw error;
  }
}

function weightOf(key: string, { automaton }: Compiled): number {
  return key.length + CHARACTERS_PER_ELEMENT * (1 + (typeof automaton === 'string' ? 0 : sizeOf(automaton)));
}
