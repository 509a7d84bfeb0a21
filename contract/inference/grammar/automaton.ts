import { type Effort, TooComplex } from './effort.ts';
import { type Language, Languages } from './language.ts';
import { type Pattern, type Range, readPattern, UnsupportedPattern, complement } from './pattern.ts';

/** An automaton for the texts that match all of the given patterns. */

export interface Automaton {
  /** The distinct character sets, which moves refer to by index. */
  readonly sets: readonly (readonly Range[])[];
  /** The first state is the start, and every state can reach an end. Empty if no text matches. */
  readonly states: readonly State[];
}

export interface State {
  /** The text may end here. */
  readonly ends: boolean;
  readonly moves: readonly Move[];
}

interface Move {
  /** An index into `sets`. */
  readonly by: number;
  readonly to: number;
}

/** The number of states, moves and ranges, as a measure of memory. */
export function sizeOf({ sets, states }: Automaton): number {
  return [...sets, ...states.map(({ moves }) => moves)].reduce((sum, { length }) => sum + length, states.length);
}

/** All Unicode code points except surrogates. */
const CHARACTERS: readonly Range[] = complement([[0xd800, 0xdfff]]);
const MAX_REPEATS = 1_000;
/** The repeat limit for a part that may be empty, because each repetition is searched for what may follow. */
const MAX_EMPTY_REPEATS = 100;
const MAX_STATES = 1_500;
const MAX_SETS = 200;
const MAX_CLASSES = 1_000;
/** The pattern characters that cost one step of effort. */
const CHARACTERS_IN_STEP = 2;
/** The minimum effort of a pattern. */
const MIN_STEPS = 50;
/** The table cells that cost one step of effort. */
const CELLS_IN_STEP = 10;

/**
 * @param patterns regular expressions with JSON Schema's semantics: they match anywhere unless they are anchored
 * @throws UnsupportedPattern; TooComplex
 */
export function automatonOf(patterns: readonly string[], effort: Effort): Automaton {
  effort.spend(patterns.reduce((sum, { length }) => sum + length / CHARACTERS_IN_STEP, MIN_STEPS));
  const read = patterns.map(readPattern);
  const alphabet = new Alphabet(read, CHARACTERS, effort);
  const languages = new Languages(alphabet.everything, effort);
  const translator = new PatternTranslator(languages, alphabet);
  return buildAutomaton(languages, languages.and(...read.map((pattern) => translator.found(pattern))), alphabet);
}

/**
 * Restricts an automaton to texts of `min` to `max` characters.
 *
 * @throws TooComplex
 */
export function ofLength({ sets, states }: Automaton, min: number, max: number, effort: Effort): Automaton {
  // Lengths beyond the last bound need not be told apart.
  const last = max === Infinity ? min : max;
  // A new state pairs an old one with the number of characters read. Its key is `count * states.length + old`.
  const found = new Map([[0, 0]]);
  const counted: State[] = [];
  for (const stateKey of found.keys()) {
    const { ends = false, moves = [] } = states[stateKey % states.length] ?? {};
    const count = Math.floor(stateKey / states.length);
    const allowedMoves = count === max ? [] : moves;
    const next = Math.min(count + 1, last) * states.length;
    effort.spend(1 + allowedMoves.length);
    counted.push({ ends: ends && count >= min, moves: allowedMoves.map(({ by, to }) => ({ by, to: numberOf(next + to, found) })) });
    if (found.size > MAX_STATES) throw new TooComplex();
  }
  return { sets, states: withoutDeadStates(counted) };
}

/** Numbers values in the order of their first occurrence. */
function numberOf<T>(one: T, numbers: Map<T, number>): number {
  const number = numbers.get(one) ?? numbers.size;
  numbers.set(one, number);
  return number;
}

/** Characters that no pattern distinguishes form one class. */
class Alphabet {
  readonly classes: readonly (readonly Range[])[];
  readonly everything: bigint;
  readonly #bits = new Map<readonly Range[], bigint>();
  readonly #effort: Effort;

  constructor(patterns: readonly Pattern[], allowed: readonly Range[], effort: Effort) {
    this.#effort = effort;
    const given = new Set<readonly Range[]>();
    for (const pattern of patterns) addSets(pattern, given);
    const equalSets = [[allowed], ...Map.groupBy(given, String).values()];
    if (equalSets.length > MAX_SETS) throw new TooComplex();
    // Sweep over the characters. Sets start or end at each border, and all characters between two borders belong to the same sets.
    const borders = new Map<number, bigint>();
    for (const [at, [ranges = []]] of equalSets.entries()) {
      effort.spend(ranges.length);
      for (const border of ranges.flatMap(([from, to]) => [from, to + 1]))
        borders.set(border, (borders.get(border) ?? 0n) ^ (1n << BigInt(at)));
    }
    const sorted = [...borders].sort(([a], [b]) => a - b);
    const byMembership = new Map<bigint, Range[]>();
    let membership = 0n;
    for (const [at, [from, changed]] of sorted.entries()) {
      membership ^= changed;
      if ((membership & 1n) === 0n) continue; // not in CHARACTERS
      const same = byMembership.get(membership) ?? [];
      same.push([from, (sorted[at + 1]?.[0] ?? from + 1) - 1]);
      byMembership.set(membership, same);
    }
    this.classes = [...byMembership.values()];
    if (this.classes.length > MAX_CLASSES) throw new TooComplex();
    this.everything = (1n << BigInt(this.classes.length)) - 1n;
    effort.spend((this.classes.length * equalSets.length) / CELLS_IN_STEP);
    const memberships = [...byMembership.keys()];
    for (const [at, same] of equalSets.entries()) {
      const bits = memberships.reduce((all, one, index) => all | (((one >> BigInt(at)) & 1n) << BigInt(index)), 0n);
      for (const ranges of same) this.#bits.set(ranges, bits);
    }
  }

  bitsOf(ranges: readonly Range[]): bigint {
    return this.#bits.get(ranges) ?? 0n;
  }

  rangesOf(bits: bigint): readonly Range[] {
    const ranges = this.classes.filter((_class, at) => (bits >> BigInt(at)) & 1n).flat();
    this.#effort.spend(this.classes.length / CELLS_IN_STEP + ranges.length);
    // The double complement sorts and merges the ranges.
    return complement(complement(ranges));
  }
}

function addSets(pattern: Pattern, found: Set<readonly Range[]>): void {
  if (pattern.type === 'set') found.add(pattern.ranges);
  else for (const part of partsOf(pattern)) addSets(part, found);
}

function partsOf(pattern: Pattern): readonly Pattern[] {
  if ('parts' in pattern) return pattern.parts;
  return 'part' in pattern ? [pattern.part] : [];
}

/** Whether the pattern consists only of assertions, and consumes no character. */
function isZeroWidth(pattern: Pattern): boolean {
  if (pattern.type === 'sequence' || pattern.type === 'choice') return pattern.parts.every(isZeroWidth);
  return ['begin', 'end', 'ahead'].includes(pattern.type);
}

/** Whether the pattern contains an anchor or a lookahead. */
function looksAround(pattern: Pattern): boolean {
  return ['begin', 'end', 'ahead'].includes(pattern.type) || partsOf(pattern).some(looksAround);
}

function has(pattern: Pattern, type: Pattern['type']): boolean {
  return pattern.type === type || partsOf(pattern).some((part) => has(part, type));
}

/** Translates patterns into languages. Each is translated together with the rest of the text, which `$` and `(?=` depend on. */
class PatternTranslator {
  readonly #languages: Languages;
  readonly #alphabet: Alphabet;

  constructor(languages: Languages, alphabet: Alphabet) {
    this.#languages = languages;
    this.#alphabet = alphabet;
  }

  /** Texts in which the pattern is found. */
  found(pattern: Pattern): Language {
    const { all } = this.#languages;
    return this.#languages.or(this.#translate(pattern, all, true), this.#languages.followed(all, this.#translate(pattern, all, false)));
  }

  /** @param first whether the pattern is at the start of the text */
  #translate(pattern: Pattern, rest: Language, first: boolean): Language {
    const languages = this.#languages;
    switch (pattern.type) {
      case 'set':
        return languages.followed(languages.set(this.#alphabet.bitsOf(pattern.ranges)), rest);
      case 'sequence': {
        const firstConsuming = pattern.parts.findIndex((part) => !isZeroWidth(part));
        const isFirst = (at: number): boolean => first && (firstConsuming < 0 || at <= firstConsuming);
        if (pattern.parts.some((part, at) => firstConsuming >= 0 && at > firstConsuming && has(part, 'begin')))
          throw new UnsupportedPattern("it has a '^' that is not at the start");
        return pattern.parts.reduceRight((after, part, at) => this.#translate(part, after, isFirst(at)), rest);
      }
      case 'choice':
        return languages.or(...pattern.parts.map((part) => this.#translate(part, rest, first)));
      case 'begin':
        return first ? rest : languages.none;
      case 'end':
        return rest.hasEmpty ? languages.empty : languages.none;
      case 'ahead': {
        const seen = this.#translate(pattern.part, languages.all, first);
        return languages.and(pattern.not ? languages.not(seen) : seen, rest);
      }
      case 'repeat': {
        const { part, min, max } = pattern;
        if (!looksAround(part)) return this.#repeated(this.#translate(part, languages.empty, false), pattern, rest);
        if (max > 1) throw new UnsupportedPattern('it repeats a group that contains an anchor or a lookahead');
        return min === 1 ? this.#translate(part, rest, first) : languages.or(this.#translate(part, rest, first), rest);
      }
    }
  }

  #repeated(part: Language, { min, max }: { readonly min: number; readonly max: number }, rest: Language): Language {
    const languages = this.#languages;
    const counted = max === Infinity ? min : max;
    if (counted > (part.hasEmpty ? MAX_EMPTY_REPEATS : MAX_REPEATS)) throw new TooComplex();
    let whole = max === Infinity ? languages.followed(languages.many(part), rest) : rest;
    for (let more = min; more < counted; more++) whole = languages.or(languages.followed(part, whole), rest);
    for (let more = 0; more < min; more++) whole = languages.followed(part, whole);
    return whole;
  }
}

function buildAutomaton(languages: Languages, whole: Language, alphabet: Alphabet): Automaton {
  const found = new Map([[whole, 0]]);
  const sets = new Map<bigint, number>();
  const states: State[] = [];
  for (const language of found.keys()) {
    const alternatives = new Map<Language, bigint>();
    for (const at of alphabet.classes.keys()) {
      const next = languages.after(language, at);
      if (next !== languages.none) alternatives.set(next, (alternatives.get(next) ?? 0n) | (1n << BigInt(at)));
    }
    states.push({
      ends: language.hasEmpty,
      moves: Array.from(alternatives, ([next, bits]) => ({ by: numberOf(bits, sets), to: numberOf(next, found) })),
    });
    if (found.size > MAX_STATES) throw new TooComplex();
  }
  return { sets: Array.from(sets.keys(), (bits) => alphabet.rangesOf(bits)), states: withoutDeadStates(states) };
}

/** Removes the states that cannot reach an end, in which a model would be stuck. */
function withoutDeadStates(states: readonly State[]): State[] {
  const predecessors = states.map((): number[] => []);
  for (const [from, { moves }] of states.entries()) for (const { to } of moves) predecessors[to]?.push(from);
  const canReachEnd = new Set([...states.keys()].filter((at) => states[at]?.ends));
  for (const state of canReachEnd) for (const from of predecessors[state] ?? []) canReachEnd.add(from);
  if (!canReachEnd.has(0)) return [];
  const newIndices = new Map([...canReachEnd].sort((a, b) => a - b).map((old, at) => [old, at]));
  return [...newIndices.keys()].map((old) => {
    const { ends, moves } = states[old] as State; // a live state exists
    return { ends, moves: moves.flatMap(({ by, to }) => (canReachEnd.has(to) ? [{ by, to: newIndices.get(to) ?? 0 }] : [])) };
  });
}
