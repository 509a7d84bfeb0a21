import { MAX_FIELDS } from './result-records.ts';

/** A label without its numbers, such as `Fold #` for `Fold 3`. */
export const familyOf = (label: string): string => label.replaceAll(/(?<= )\d+(\.\d+)?(?= |$)/g, '#');

/** Compares the headers, or the labels, that the texts of several shards have, in whatever order they are read. */
export class SharedNames {
  readonly #all = new Set<string>();
  /** For each family of names, whether it has come with a new number in each of several texts. Undefined while one text has it. */
  readonly #families = new Map<string, boolean | undefined>();
  #texts = 0;
  #widest = 0;
  #isShared = false;

  add(names: readonly string[]): true {
    this.#texts += 1;
    this.#widest = Math.max(this.#widest, new Set(names).size);
    this.#isShared ||= names.some((name) => this.#all.has(name));
    if (this.#all.size > MAX_FIELDS) return true;
    for (const [family, [name = '', ...more]] of Map.groupBy(names, familyOf)) {
      const mayVary = more.length === 0 && !this.#all.has(name) && this.#families.get(family) !== false;
      this.#families.set(family, mayVary && (this.#families.has(family) || undefined));
    }
    for (const name of names) this.#all.add(name);
    return true;
  }

  /** Whether one text has the names of all others. */
  get haveWidest(): boolean {
    return this.#widest === this.#all.size;
  }

  /** Whether each of several texts has only names of its own, as those of its files. */
  get areDistinct(): boolean {
    return this.#texts > 1 && !this.#isShared;
  }

  /** The families of which each text has another member. */
  get varying(): Set<string> {
    return new Set([...this.#families].flatMap(([family, varies]) => (varies ? family : [])));
  }
}
