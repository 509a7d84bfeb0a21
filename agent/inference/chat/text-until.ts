import { either, type Gbnf, literal } from '#contract/inference/grammar/gbnf.ts';

/**
 * A grammar rule for any text up to the first of some marks, and for what follows that mark. It has one rule per prefix of a mark, so the
 * engine follows a single parse path.
 *
 * @param marks maps each mark to the grammar that follows it
 * @param mayEnd the text may also end without a mark
 */
export function textUntil(gbnf: Gbnf, marks: ReadonlyMap<string, string>, mayEnd: boolean): string {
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
    const moves = new Map<string, string>();
    // From the longest end of the prefix to the shortest.
    for (let from = 0; from <= prefix.length; from++) {
      const end = prefix.slice(from);
      for (const char of states.get(end)?.next ?? []) {
        if (!moves.has(char)) moves.set(char, marks.get(end + char) ?? states.get(end + char)?.rule ?? start);
      }
    }
    const others = `[^${Array.from(moves.keys(), classCharacter).join('')}] ${start}`;
    gbnf.define(rule, either([...Array.from(moves, ([char, next]) => `${literal(char)} ${next}`), others, ...(mayEnd ? ['""'] : [])]));
  }
  return start;
}

/** Any text and then the mark, which does not occur in the text. */
export function textThen(gbnf: Gbnf, mark: string): string {
  return gbnf.once(`until ${mark}`, () => textUntil(gbnf, new Map([[mark, '""']]), false));
}

function classCharacter(char: string): string {
  return /\w/.test(char) ? char : `\\u${(char.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, '0')}`;
}
