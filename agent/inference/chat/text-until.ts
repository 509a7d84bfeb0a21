import { either, type Gbnf, literal } from '#contract/inference/grammar/gbnf.ts';

/**
 * A grammar rule for any text up to the first of some marks, and for what follows that mark. It has one rule per prefix of a mark, so the
 * engine follows a single parse path.
 *
 * @param marks maps each mark to the grammar that follows it, or to null if the mark must not occur
 * @param mayEnd the text may also end without a mark
 */
export function textUntil(gbnf: Gbnf, marks: ReadonlyMap<string, string | null>, mayEnd: boolean): string {
  const states = new Map<string, { readonly rule: string; readonly next: Set<string> }>();
  for (const mark of marks.keys()) {
    let prefix = '';
    for (const char of mark) {
      const state = states.get(prefix) ?? { rule: gbnf.reserve('until'), next: new Set<string>() };
      states.set(prefix, state);
      state.next.add(char);
      prefix += char;
    }
  }
  const start = states.get('')?.rule ?? '""';
  for (const [prefix, { rule }] of states) {
    const moves = new Map<string, string | null>();
    // Try each suffix of the prefix, the longest first, because it may be the start of a mark too.
    for (let from = 0; from <= prefix.length; from++) {
      const end = prefix.slice(from);
      for (const char of states.get(end)?.next ?? []) {
        const next = marks.get(end + char);
        if (!moves.has(char)) moves.set(char, next === undefined ? (states.get(end + char)?.rule ?? start) : next);
      }
    }
    const others = `[^${Array.from(moves.keys(), classCharacter).join('')}] ${start}`;
    const allowed = Array.from(moves).flatMap(([char, next]) => (next === null ? [] : [`${literal(char)} ${next}`]));
    gbnf.define(rule, either([...allowed, others, ...(mayEnd ? ['""'] : [])]));
  }
  return start;
}

/** Any text and then the mark, which does not occur in the text. */
export function textThen(gbnf: Gbnf, mark: string): string {
  return gbnf.once(`until ${mark}`, () => textUntil(gbnf, new Map([[mark, '""']]), false));
}

/** Any text in which none of the marks occurs. */
export function textWithout(gbnf: Gbnf, marks: readonly string[]): string {
  return gbnf.once(`without ${marks.join()}`, () => textUntil(gbnf, new Map(marks.map((mark) => [mark, null])), true));
}

function classCharacter(char: string): string {
  return /\w/.test(char) ? char : `\\u${(char.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, '0')}`;
}
