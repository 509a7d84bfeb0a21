import { type Effort, TooComplex } from './effort.ts';

/**
 * Regular languages as terms, and their derivatives: the derivative of a language by a character is what may follow it. All derivatives of
 * a term are the states of an automaton (Brzozowski 1964; Owens, Reppy and Turon, "Regular-expression derivatives re-examined", 2009). It
 * also has intersection and complement, which are needed to combine a pattern, a format and a length.
 */

/** A language. Terms that are recognized as equal are the same object. */
export interface Language {
  readonly id: number;
  readonly kind: 'none' | 'empty' | 'set' | 'then' | 'or' | 'and' | 'not' | 'many';
  readonly parts: readonly Language[];
  /** Classes of characters, one bit each. */
  readonly set: bigint;
  /** Whether the language contains the empty string. */
  readonly hasEmpty: boolean;
  /** The cached derivatives, by character class. */
  readonly next: Map<number, Language>;
}

/** Limits the recursion over consecutive parts that may all be empty, which would otherwise overflow the stack. */
const MAX_DEPTH = 1_500;

export class Languages {
  readonly #known = new Map<string, Language>();
  readonly #effort: Effort;
  #depth = 0;
  readonly none: Language;
  readonly empty: Language;
  /** Every text. */
  readonly all: Language;

  constructor(everything: bigint, effort: Effort) {
    this.#effort = effort;
    this.none = this.#term('none', [], 0n, false);
    this.empty = this.#term('empty', [], 0n, true);
    this.all = this.many(this.set(everything));
  }

  #term(kind: Language['kind'], parts: readonly Language[], set: bigint, hasEmpty: boolean): Language {
    this.#effort.spend(1 + parts.length);
    const key = `${kind} ${kind === 'set' ? set.toString(32) : parts.map(({ id }) => id).join()}`;
    const known = this.#known.get(key);
    if (known !== undefined) return known;
    const made: Language = { id: this.#known.size, kind, parts, set, hasEmpty, next: new Map() };
    this.#known.set(key, made);
    return made;
  }

  set(classes: bigint): Language {
    return classes === 0n ? this.none : this.#term('set', [], classes, false);
  }

  followed(first: Language, second: Language): Language {
    if (first === this.none || second === this.none) return this.none;
    if (first === this.empty) return second;
    if (second === this.empty) return first;
    // `second` is appended at the end of the chain. A loop, because a chain of thousands is too deep for recursion.
    const chain: Language[] = [];
    let last = first;
    for (; last.kind === 'then'; last = last.parts[1] ?? this.none) chain.push(last.parts[0] ?? this.none);
    return [...chain, last].reduceRight((rest, part) => this.#term('then', [part, rest], 0n, part.hasEmpty && rest.hasEmpty), second);
  }

  or(...parts: readonly Language[]): Language {
    const flat = sorted(parts.flatMap((part) => (part.kind === 'or' ? part.parts : [part])).filter((part) => part !== this.none));
    if (flat.includes(this.all)) return this.all;
    const sets = flat.filter(({ kind }) => kind === 'set');
    if (sets.length > 1) {
      const merged = this.set(sets.reduce((all, { set }) => all | set, 0n));
      return this.or(merged, ...flat.filter(({ kind }) => kind !== 'set'));
    }
    const [only] = flat;
    if (only === undefined) return this.none;
    return flat.length === 1
      ? only
      : this.#term(
          'or',
          flat,
          0n,
          flat.some(({ hasEmpty }) => hasEmpty),
        );
  }

  and(...parts: readonly Language[]): Language {
    const flat = sorted(parts.flatMap((part) => (part.kind === 'and' ? part.parts : [part])).filter((part) => part !== this.all));
    if (flat.includes(this.none)) return this.none;
    const [only] = flat;
    if (only === undefined) return this.all;
    return flat.length === 1
      ? only
      : this.#term(
          'and',
          flat,
          0n,
          flat.every(({ hasEmpty }) => hasEmpty),
        );
  }

  not(part: Language): Language {
    if (part.kind === 'not') return part.parts[0] ?? this.none;
    if (part === this.none) return this.all;
    if (part === this.all) return this.none;
    return this.#term('not', [part], 0n, !part.hasEmpty);
  }

  many(part: Language): Language {
    if (part === this.none || part === this.empty) return this.empty;
    return part.kind === 'many' ? part : this.#term('many', [part], 0n, true);
  }

  /** What may follow a character of that class. */
  after(language: Language, character: number): Language {
    const known = language.next.get(character);
    if (known !== undefined) return known;
    this.#effort.spend(1);
    if (++this.#depth > MAX_DEPTH) throw new TooComplex();
    const found = this.#after(language, character);
    this.#depth -= 1;
    language.next.set(character, found);
    return found;
  }

  #after({ kind, parts, set }: Language, character: number): Language {
    const [first = this.none, second = this.none] = parts;
    switch (kind) {
      case 'none':
      case 'empty':
        return this.none;
      case 'set':
        return (set >> BigInt(character)) & 1n ? this.empty : this.none;
      case 'then': {
        const later = this.followed(this.after(first, character), second);
        return first.hasEmpty ? this.or(later, this.after(second, character)) : later;
      }
      case 'or':
        return this.or(...parts.map((part) => this.after(part, character)));
      case 'and':
        return this.and(...parts.map((part) => this.after(part, character)));
      case 'not':
        return this.not(this.after(first, character));
      case 'many':
        return this.followed(this.after(first, character), this.many(first));
    }
  }
}

function sorted(parts: readonly Language[]): Language[] {
  return [...new Set(parts)].sort((a, b) => a.id - b.id);
}
