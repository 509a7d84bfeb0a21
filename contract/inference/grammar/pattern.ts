/** Parses the regular expressions of JSON Schema (ECMA-262, without flags, by code points) into a tree. */

export type Range = readonly [from: number, to: number];

export type Pattern =
  /** The ranges are sorted, and neither overlap nor touch. */
  | { readonly type: 'set'; readonly ranges: readonly Range[] }
  | { readonly type: 'sequence' | 'choice'; readonly parts: readonly Pattern[] }
  | { readonly type: 'repeat'; readonly part: Pattern; readonly min: number; readonly max: number }
  | { readonly type: 'begin' | 'end' }
  | { readonly type: 'ahead'; readonly part: Pattern; readonly not: boolean };

/** The expression uses unsupported syntax, which the message names. */
export class UnsupportedPattern extends Error {}

const MAX_CODE_POINT = 0x10_ffff;
export const MAX_PATTERN_LENGTH = 4_000;
export const MAX_PATTERN_DEPTH = 50;
const DIGITS: readonly Range[] = [[0x30, 0x39]];
const WORD: readonly Range[] = [
  [0x30, 0x39],
  [0x41, 0x5a],
  [0x5f, 0x5f],
  [0x61, 0x7a],
];
const SPACE: readonly Range[] = [
  [0x09, 0x0d],
  [0x20, 0x20],
  [0xa0, 0xa0],
  [0x1680, 0x1680],
  [0x2000, 0x200a],
  [0x2028, 0x2029],
  [0x202f, 0x202f],
  [0x205f, 0x205f],
  [0x3000, 0x3000],
  [0xfeff, 0xfeff],
];
const LINE_ENDS: readonly Range[] = [
  [0x0a, 0x0a],
  [0x0d, 0x0d],
  [0x2028, 0x2029],
];
const CLASSES: Readonly<Record<string, readonly Range[]>> = {
  d: DIGITS,
  w: WORD,
  s: SPACE,
  D: complement(DIGITS),
  W: complement(WORD),
  S: complement(SPACE),
};
const CONTROLS: Readonly<Record<string, number>> = { n: 0x0a, r: 0x0d, t: 0x09, f: 0x0c, v: 0x0b };

/** All characters but these, in order. */
export function complement(ranges: readonly Range[]): Range[] {
  const rest: Range[] = [];
  let from = 0;
  for (const [first, last] of ranges.toSorted(([a], [b]) => a - b)) {
    if (first > from) rest.push([from, first - 1]);
    from = Math.max(from, last + 1);
  }
  if (from <= MAX_CODE_POINT) rest.push([from, MAX_CODE_POINT]);
  return rest;
}

const POSIX_CLASSES = new Map(
  Object.entries({
    alnum: '0-9A-Za-z',
    alpha: 'A-Za-z',
    ascii: String.raw`\x00-\x7f`,
    blank: String.raw`\t\x20`,
    cntrl: String.raw`\x00-\x1f\x7f`,
    digit: '0-9',
    graph: '!-~',
    lower: 'a-z',
    print: ' -~',
    punct: String.raw`!-/:-@\x5b-\x60\x7b-~`,
    space: String.raw`\x20\t-\r`,
    upper: 'A-Z',
    word: '_0-9A-Za-z',
    xdigit: '0-9A-Fa-f',
  }),
);
export const ESCAPE_OR_SET = /\\[^]|\[(?:\\[^]|\[:\^?[a-z]+:\]|[^\]\\])*\]?/g;

/** Writes out classes such as `[[:digit:]]` of Rust and Go, which ECMA-262 would read as single letters. @throws UnsupportedPattern */
export function withoutPosixClasses(source: string): string {
  const rangesOf = (text: string, name: string | undefined): string => {
    const ranges = name === undefined ? text : POSIX_CLASSES.get(name);
    if (ranges === undefined) throw new UnsupportedPattern(`it has the class '${text}'`);
    return ranges;
  };
  return source.replaceAll(ESCAPE_OR_SET, (found) => found.charAt(0) + found.slice(1).replaceAll(/\\[^]|\[:(\^?[a-z]+):\]/g, rangesOf));
}

/** @throws UnsupportedPattern */
export function readPattern(source: string): Pattern {
  if (source.length > MAX_PATTERN_LENGTH) throw new UnsupportedPattern(`it has more than ${MAX_PATTERN_LENGTH} characters`);
  return new Reader(withoutPosixClasses(source)).whole();
}

class Reader {
  readonly #chars: readonly string[];
  #at = 0;
  #depth = 0;

  constructor(source: string) {
    this.#chars = Array.from(source);
  }

  whole(): Pattern {
    const read = this.#choice();
    if (this.#at < this.#chars.length) throw new UnsupportedPattern("it has an unmatched ')'");
    return read;
  }

  #consume(text: string): boolean {
    const has = Array.from(text).every((char, at) => this.#chars[this.#at + at] === char);
    if (has) this.#at += text.length;
    return has;
  }

  #choice(): Pattern {
    if (++this.#depth > MAX_PATTERN_DEPTH) throw new UnsupportedPattern(`it has more than ${MAX_PATTERN_DEPTH} nested groups`);
    const parts = [this.#sequence()];
    while (this.#consume('|')) parts.push(this.#sequence());
    this.#depth -= 1;
    return parts.length === 1 ? (parts[0] as Pattern) : { type: 'choice', parts };
  }

  #sequence(): Pattern {
    const parts: Pattern[] = [];
    for (let next = this.#chars[this.#at]; next !== undefined && next !== '|' && next !== ')'; next = this.#chars[this.#at])
      parts.push(this.#repeated(this.#atom()));
    return parts.length === 1 ? (parts[0] as Pattern) : { type: 'sequence', parts };
  }

  #atom(): Pattern {
    const char = this.#chars[this.#at++] ?? '';
    if (char === '^') return { type: 'begin' };
    if (char === '$') return { type: 'end' };
    if (char === '.') return { type: 'set', ranges: complement(LINE_ENDS) };
    if (char === '(') return this.#group();
    if (char === '[') return { type: 'set', ranges: this.#set() };
    if (char === '\\') return { type: 'set', ranges: this.#escape() };
    if (char === '*' || char === '+' || char === '?') throw new UnsupportedPattern(`'${char}' has nothing to repeat`);
    return { type: 'set', ranges: [singleCharacterRange(char)] };
  }

  #group(): Pattern {
    const ahead = this.#consume('?=') ? { not: false } : this.#consume('?!') ? { not: true } : null;
    if (ahead === null && !this.#consume('?:') && this.#consume('?')) {
      const name = /^P?<[A-Za-z_]\w*>/.exec(this.#chars.slice(this.#at, this.#at + 100).join(''))?.[0];
      if (name === undefined) throw new UnsupportedPattern("it has a group that begins with '(?'");
      this.#at += name.length;
    }
    const part = this.#choice();
    if (!this.#consume(')')) throw new UnsupportedPattern("it lacks a ')'");
    return ahead === null ? part : { type: 'ahead', part, ...ahead };
  }

  #repeated(part: Pattern): Pattern {
    const counts = this.#quantifier();
    if (counts === null) return part;
    if (part.type === 'begin' || part.type === 'end' || part.type === 'ahead')
      throw new UnsupportedPattern('it repeats an anchor or a lookahead');
    // A lazy quantifier matches the same texts as a greedy one.
    this.#consume('?');
    const [min, max] = counts;
    if (max < min) throw new UnsupportedPattern('it has a quantifier whose maximum is below its minimum');
    return this.#quantifier() === null ? { type: 'repeat', part, min, max } : this.#refuseDoubleQuantifier();
  }

  #refuseDoubleQuantifier(): never {
    throw new UnsupportedPattern('it has two quantifiers in a row');
  }

  #quantifier(): [min: number, max: number] | null {
    if (this.#consume('*')) return [0, Infinity];
    if (this.#consume('+')) return [1, Infinity];
    if (this.#consume('?')) return [0, 1];
    if (this.#chars[this.#at] !== '{') return null;
    const found = /^\{(\d{1,6})(,?)(\d{0,6})\}/.exec(this.#chars.slice(this.#at, this.#at + 16).join(''));
    if (found === null) return null;
    this.#at += found[0].length;
    const min = Number(found[1]);
    return [min, found[2] === '' ? min : found[3] === '' ? Infinity : Number(found[3])];
  }

  #set(): Range[] {
    const not = this.#consume('^');
    // A Set, because the same class may be repeated a thousand times.
    const ranges = new Set<Range>();
    while (!this.#consume(']')) {
      const from = this.#member();
      const isOne = from.length === 1 && from[0]?.[0] === from[0]?.[1];
      const isRange = isOne && this.#chars[this.#at] === '-' && this.#chars[this.#at + 1] !== ']';
      if (!isRange) {
        for (const range of from) ranges.add(range);
        continue;
      }
      this.#at += 1;
      const to = this.#member();
      const first = from[0]?.[0] ?? 0;
      const last = to[0]?.[1] ?? 0;
      if (to.length !== 1 || last < first) throw new UnsupportedPattern('it has a character range that is out of order');
      ranges.add([first, last]);
    }
    const others = complement([...ranges]);
    return not ? others : complement(others);
  }

  #member(): readonly Range[] {
    const char = this.#chars[this.#at++];
    if (char === undefined) throw new UnsupportedPattern("it lacks a ']'");
    if (char !== '\\') return [singleCharacterRange(char)];
    // Inside a character class, `\b` is a backspace.
    return this.#consume('b') ? [[0x08, 0x08]] : this.#escape();
  }

  #escape(): readonly Range[] {
    const char = this.#chars[this.#at++] ?? '';
    const known = CLASSES[char];
    if (known !== undefined) return known;
    const control = CONTROLS[char];
    if (control !== undefined) return [[control, control]];
    const digits = { x: 2, u: 4 }[char];
    if (digits !== undefined) {
      const code = this.#chars.slice(this.#at, this.#at + digits).join('');
      if (!/^[0-9a-f]+$/i.test(code) || code.length < digits) throw new UnsupportedPattern(`it has a '\\${char}' without its number`);
      this.#at += digits;
      return [[Number.parseInt(code, 16), Number.parseInt(code, 16)]];
    }
    if (char === '' || /[A-Za-z0-9]/.test(char)) throw new UnsupportedPattern(`it has a '\\${char}'`);
    return [singleCharacterRange(char)];
  }
}

function singleCharacterRange(char: string): Range {
  const code = char.codePointAt(0) ?? 0;
  return [code, code];
}
