import { Effort } from './effort.ts';
import type { ValueShape } from './value-shape.ts';

/** The names, or characters, that cost one step of effort, as translating one schema does. */
export const NAMES_IN_STEP = 10;
export const CHARACTERS_IN_STEP = 500;

/** llama.cpp refuses a repetition if its count, times the rules that are created within the repeated part, reaches this. */
const REPETITION_LIMIT = 2_000;
/** A lower count stays within that limit for the small groups that are repeated here. */
const FEW_REPEATS = 200;

/** The grammar exceeds its length limit, so building it stops. */
export class TooLong extends Error {}

/** A grammar that is being written: rules by name, in GBNF, the notation of llama.cpp (grammars/README.md there). */
export class Gbnf {
  /** The text of each rule, including its `name ::=`. */
  readonly #rules = new Map<string, string>();
  readonly #names = new Map<string, string>();
  readonly #written = new Map<string, string>();
  readonly #max: number;
  #made = 0;
  #length = 0;
  /** The budget for all patterns of the grammar. One pattern may use two thirds, so a refused one leaves some for the others. */
  readonly patterns = new Effort(90_000);
  /** For counting the parse paths of all schemas of the grammar. */
  readonly pathSearch = new Effort(300_000);
  readonly effort: Effort;
  /** The shapes of the rules that describe a JSON value. */
  readonly shapes = new Map<string, ValueShape>();
  /** Where the grammar differs from its schemas: a keyword excludes some valid values, or admits invalid ones. */
  readonly notes = new Set<`${'narrowed' | 'unenforced'}=${string}`>();

  /** @param max the maximum length of the grammar, in characters */
  constructor(effort = new Effort(), max = Infinity) {
    this.effort = effort;
    this.#max = max;
  }

  /** Returns the name of a rule with this body. Equal bodies share one rule, because a request's tools have most rules in common. */
  rule(hint: string, body: string): string {
    const known = this.#names.get(body);
    if (known === undefined) {
      const name = this.define(this.#newName(hint), body);
      this.#names.set(body, name);
      return name;
    }
    this.effort.spend(body.length / CHARACTERS_IN_STEP);
    return known;
  }

  /** Like `rule`, for a rule that describes a JSON value. */
  value(hint: string, body: string, shape: ValueShape): string {
    return this.shaped(this.rule(hint, body), shape);
  }

  /** Records the shape of a rule, and returns its name. */
  shaped(name: string, shape: ValueShape): string {
    this.shapes.set(name, shape);
    return name;
  }

  /** Like `rule`, for a rule that is expensive to build: caches the name that `write` returns under `key`. */
  once(key: string, write: () => string): string {
    const name = this.#written.get(key) ?? write();
    this.#written.set(key, name);
    return name;
  }

  /** `item`, a name, class or group, from `min` to `max` times. Each bound is at most 2,000, or `max` is Infinity. */
  repeated(item: string, min: number, max: number): string {
    const bounds = `{${min},${max === Infinity ? '' : max}}`;
    const count = max === Infinity ? min : max;
    if (count < FEW_REPEATS) return item + bounds;
    // Within a rule of its own, a part counts as one rule.
    const one = item.startsWith('(') ? this.rule('item', item) : item;
    if (count < REPETITION_LIMIT) return this.rule('repeated', one + bounds);
    return `(${one} ${this.repeated(one, Math.max(0, min - 1), max - 1)})${min === 0 ? '?' : ''}`;
  }

  /** Reserves a unique name to be defined later, which allows recursive rules. */
  reserve(hint: string): string {
    return this.define(this.#newName(hint), '""');
  }

  #newName(hint: string): string {
    return `${hint}-${(this.#made += 1)}`;
  }

  /** @throws TooLong; TooComplex when the effort is spent */
  define(name: string, body: string): string {
    this.effort.spend(body.length / CHARACTERS_IN_STEP);
    const text = `${name} ::= ${body}\n`;
    this.#length += text.length - (this.#rules.get(name)?.length ?? 0);
    if (this.#length > this.#max) throw new TooLong();
    this.#rules.set(name, text);
    return name;
  }

  toString(): string {
    return [...this.#rules.values()].join('');
  }
}

/** A GBNF literal, whose escapes match JSON's. The text must have no control characters except line ends and tabs. */
export function literal(text: string): string {
  return JSON.stringify(text);
}

export function either(alternatives: readonly string[]): string {
  return alternatives.length === 1 ? (alternatives[0] ?? '""') : `(${alternatives.join(' | ')})`;
}
