import type { Automaton, State } from './automaton.ts';
import type { Gbnf } from './gbnf.ts';
import { type Range, complement } from './pattern.ts';
import { escapeOf } from './unicode-escapes.ts';

/** The characters that JSON escapes. */
const ESCAPED: readonly (readonly [code: number, written: string])[] = [
  [0x08, String.raw`"\\b"`],
  [0x0c, String.raw`"\\f"`],
  [0x09, String.raw`"\\t"`],
  [0x0a, String.raw`"\\n"`],
  [0x0d, String.raw`"\\r"`],
  [0x22, String.raw`"\\\""`],
  [0x5c, String.raw`"\\\\"`],
];
const QUOTE = String.raw`"\""`;
/** A longer character set is written once, as a rule of its own. */
const LONG_SET = 200;

/**
 * Rules for the JSON strings that an automaton accepts: one per state, with chains of states merged. The automaton is deterministic, so the
 * engine follows one parse path.
 *
 * A state with one way in and one way out (a link) gets no rule, and is written into the rule that leads to it. `^[0-9]{3}x?$` has five
 * states, of which only the first and the one after the digits get a rule:
 *
 *   string ::= "\"" first
 *   first  ::= [0-9] [0-9]{2} after
 *   after  ::= [x] "\"" | "\""
 *
 * @param excluded if given, the strings are raw: they have neither quotes nor escapes, and never contain this character
 * @returns the name of the rule
 */
export function textRule(gbnf: Gbnf, automaton: Automaton, excluded?: string): string {
  const { sets, states } = automaton;
  const quote = excluded === undefined ? QUOTE : '""';
  const used = new Set(states.flatMap(({ moves }) => moves.map(({ by }) => by)));
  const written = sets.map((ranges, at) => {
    const text = used.has(at) ? (excluded === undefined ? characters(gbnf, ranges) : rawCharacters(ranges, excluded)) : '';
    return text.length > LONG_SET ? gbnf.rule('set', text) : text;
  });
  const arrivals = states.map(() => 0);
  for (const { to } of states.flatMap(({ moves }) => moves)) arrivals[to] = (arrivals[to] ?? 0) + 1;
  const isLink = (at: number): boolean => at > 0 && arrivals[at] === 1 && exitCount(states[at]) === 1;
  const names = new Map(states.flatMap((_state, at) => (isLink(at) ? [] : [[at, gbnf.reserve('text')]])));

  /** The text from a state up to the next state that has its own rule. */
  function behind(first: number): string {
    const chain: { readonly set: string; count: number }[] = [];
    for (let at = first; ;) {
      const name = names.get(at);
      const move = states[at]?.moves[0];
      if (name !== undefined || move === undefined)
        return [...chain.map(({ set, count }) => (count === 1 ? set : `${set}{${count}}`)), name ?? quote].join(' ');
      const set = written[move.by] ?? '';
      const last = chain.at(-1);
      if (last?.set === set) last.count += 1;
      else chain.push({ set, count: 1 });
      at = move.to;
    }
  }

  for (const [at, name] of names) {
    const { ends = false, moves = [] } = states[at] ?? {};
    const alternatives = moves.map(({ by, to }) => `${written[by]} ${behind(to)}`);
    gbnf.define(name, [...alternatives, ...(ends ? [quote] : [])].join(' | '));
  }
  const paths = states.reduce((widest, state) => Math.max(widest, exitCount(state)), 1);
  return gbnf.value('string', `${quote} ${names.get(0) ?? quote}`, { type: 'string', paths, automaton });
}

function exitCount(state: State | undefined): number {
  return (state?.moves.length ?? 0) + (state?.ends === true ? 1 : 0);
}

/** A rule for one character from these ranges. */
function characters(gbnf: Gbnf, ranges: readonly Range[]): string {
  const escaped = ESCAPED.filter(([code]) => ranges.some(([from, to]) => code >= from && code <= to));
  const plain = complement([...complement(ranges), [0, 0x1f], ...ESCAPED.map(([code]): Range => [code, code])]);
  const alternatives = [...(plain.length === 0 ? [] : [`[${plain.map(rangeText).join('')}]`]), ...escaped.map(([, written]) => written)];
  // Models do not escape printable ASCII, which is all that most patterns allow.
  const rare = complement([...complement(ranges), [0x20, 0x7e]]);
  const escape = gbnf.once(`escape ${rare.join()}`, () => {
    const body = escapeOf(rare);
    return body === undefined ? '' : gbnf.rule('escape', String.raw`"\\" ${body}`);
  });
  if (escape !== '') alternatives.push(escape);
  return alternatives.length === 1 ? (alternatives[0] ?? '') : `(${alternatives.join(' | ')})`;
}

/** A set that has only the excluded character keeps it, or no text would fit. */
function rawCharacters(ranges: readonly Range[], excluded: string): string {
  const code = excluded.codePointAt(0) ?? 0;
  const others = complement([...complement(ranges), [code, code]]);
  return `[${(others.length === 0 ? ranges : others).map(rangeText).join('')}]`;
}

function rangeText([from, to]: Range): string {
  return from === to ? charText(from) : `${charText(from)}-${charText(to)}`;
}

function charText(code: number): string {
  if (code > 0xffff) return `\\U${code.toString(16).toUpperCase().padStart(8, '0')}`;
  const char = String.fromCodePoint(code);
  return /[A-Za-z0-9]/.test(char) ? char : `\\u${code.toString(16).toUpperCase().padStart(4, '0')}`;
}
