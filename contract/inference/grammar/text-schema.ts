import { type Automaton, ofLength } from './automaton.ts';
import { Effort, TooComplex } from './effort.ts';
import { EXACT_FORMATS, formatPattern, LAX_FORMATS } from './formats.ts';
import type { Gbnf } from './gbnf.ts';
import { KeptAutomata } from './kept-automata.ts';
import { textRule } from './text-rule.ts';

/** A schema's constraints on a string. */
export interface TextLimits {
  readonly patterns: readonly string[];
  readonly format: unknown;
  /** The length bounds, in characters. */
  readonly min: number;
  readonly max: number;
}

const known = new KeptAutomata();
const TOO_MUCH = 'together with all patterns before it, it is too complex to be enforced';

/**
 * A rule for the JSON strings that meet the limits; undefined if only the length remains to be enforced.
 *
 * @param cannot called for a keyword that cannot be enforced; if it returns, the other limits still apply
 */
export function limitedText(gbnf: Gbnf, limits: TextLimits, cannot: (key: string, why: string) => void): string | undefined {
  const { patterns, format, min, max } = limits;
  const ofFormat = formatPattern(format);
  if (ofFormat !== undefined && !EXACT_FORMATS.has(format)) gbnf.notes.add('narrowed=format');
  if (LAX_FORMATS.has(format)) gbnf.notes.add('unenforced=format');
  // The standard treats a format as an annotation, so an unknown format beside a pattern is ignored.
  if (patterns.length === 0 && ofFormat === undefined) {
    if (format !== undefined) cannot('format', `the format ${JSON.stringify(format)?.slice(0, 100)} cannot be enforced here`);
    return undefined;
  }
  const length = min > 0 ? 'minLength' : 'maxLength';
  const isCounted = min > 0 || max < Infinity;
  const all = ofFormat === undefined ? patterns : [...patterns, ofFormat];
  // Fallbacks, from all of the limits to fewer and fewer.
  const alternatives: readonly (readonly [rule: readonly string[], counted: boolean, lost: string | null])[] = [
    [all, isCounted, null],
    ...(ofFormat === undefined || patterns.length === 0 ? [] : ([[patterns, isCounted, 'format']] as const)),
    ...(isCounted
      ? ([
          [all, false, length],
          [patterns, false, length],
        ] as const)
      : []),
    ...(ofFormat === undefined ? [] : ([[[ofFormat], false, 'pattern']] as const)),
  ];
  let why: string | undefined;
  for (const [rule, counted, lost] of alternatives) {
    if (rule.length === 0) continue;
    const name = gbnf.once(JSON.stringify([rule, ...(counted ? [min, max] : [])]), () => {
      // The few built-in formats do not count against the budget for the client's patterns.
      const compiling = rule.length === 1 && rule[0] === ofFormat ? new Effort(Infinity) : gbnf.patterns;
      const found = automatonFor(rule, compiling, (whole) => (counted ? ofLength(whole, min, max, gbnf.patterns) : whole));
      if (typeof found === 'string') why ??= found;
      return typeof found === 'string' ? '' : textRule(gbnf, found);
    });
    if (name === '') continue;
    if (lost === 'pattern') cannot(lost, why ?? '');
    else if (lost !== null) cannot(lost, `'${lost}' cannot be enforced beside this ${patterns.length > 0 ? 'pattern' : 'format'}`);
    return name;
  }
  cannot(patterns.length > 0 ? 'pattern' : 'format', why ?? 'it cannot be enforced here');
  return undefined;
}

/** The automaton, or why there is none. A cache hit costs the same effort, so that a response does not depend on earlier requests. */
function automatonFor(patterns: readonly string[], effort: Effort, limited: (whole: Automaton) => Automaton): Automaton | string {
  if (effort.left < 0) return TOO_MUCH;
  const { automaton, steps } = known.of(patterns);
  try {
    effort.spend(steps);
    if (typeof automaton === 'string') return automaton;
    const found = limited(automaton);
    return found.states.length === 0 ? 'no string matches it' : found;
  } catch (error) {
    if (error instanceof TooComplex) return TOO_MUCH;
    throw error;
  }
}
