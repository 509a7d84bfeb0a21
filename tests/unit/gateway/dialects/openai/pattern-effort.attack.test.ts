import { describe, expect, it } from 'vitest';

import { parseChatRequest } from '#gateway/dialects/openai/schema.ts';
import { automatonOf } from '#contract/inference/grammar/automaton.ts';
import { Effort, TooComplex } from '#contract/inference/grammar/effort.ts';
import { Gbnf } from '#contract/inference/grammar/gbnf.ts';
import { UnsupportedSchema } from '#contract/inference/grammar/json-schema.ts';
import { KeptAutomata } from '#contract/inference/grammar/kept-automata.ts';
import { limitedText } from '#contract/inference/grammar/text-schema.ts';
import { jsonSchemaGrammar } from '#tests/support/json-schema-grammar.ts';
import { matches } from '#tests/unit/contract/inference/grammar/gbnf-matcher.ts';

/** Patterns are compiled on the thread that serves all requests. */

/** A set of this many characters, no two of them adjacent. */
const wide = (characters: number, from = 0x4e00): string =>
  `[${Array.from({ length: characters }, (_, at) => String.fromCodePoint(from + 2 * at)).join('')}]`;

describe('a set of hundreds of ranges', () => {
  const stepsOf = (pattern: string): number => {
    const effort = new Effort(1_000_000);
    automatonOf([pattern], effort);
    return 1_000_000 - effort.left;
  };

  it('is stored and written once, not once per state that uses it', () => {
    const pattern = `^(${wide(400)}a?){400}$`;
    const { sets, states } = automatonOf([pattern], new Effort(1_000_000));
    expect(states.length).toBeGreaterThan(400);
    expect(sets.length).toBeLessThan(10);
    const grammar = jsonSchemaGrammar({ type: 'string', pattern });
    expect(grammar.length).toBeLessThan(30_000);
    expect(matches(grammar, `"${'一a'.repeat(400)}"`)).toBe(true);
    expect(matches(grammar, `"${'丁a'.repeat(400)}"`)).toBe(false);
  });

  it('takes as many steps as it has ranges', () => {
    expect(stepsOf(`^${wide(3_900)}$`) - stepsOf(`^[${'a'.repeat(3_900)}]$`)).toBeGreaterThan(3_900);
  });

  it('is too complex together with others if they distinguish too many characters', () => {
    // Each character belongs to a unique combination of sets: those whose bit is set in its number.
    const characters = Array.from({ length: 1_100 }, (_, at) => at);
    const sets = Array.from({ length: 11 }, (_, bit) =>
      characters.filter((at) => (at >> bit) & 1).map((at) => String.fromCodePoint(0x4e00 + at)).join('')); // prettier-ignore
    const patterns = sets.map((set) => `[${set}]`);
    expect(() => automatonOf(patterns, new Effort(Infinity))).toThrow(TooComplex);
  });

  it('is refused with the name of its field when there are too many', () => {
    const properties = Object.fromEntries(
      Array.from({ length: 40 }, (_, at) => [`p${at}`, { type: 'string', pattern: `^${wide(3_900, 0x4e00 + at)}$` }]),
    );
    const schema = { type: 'object', properties, additionalProperties: false };
    const format = { type: 'json_schema', json_schema: { name: 's', strict: true, schema } };
    const ask = { model: 'm', messages: [{ role: 'user', content: 'hi' }], response_format: format };
    expect(() => parseChatRequest(ask, () => 1)).toThrow(
      /'response_format\.json_schema\.schema\.properties\.p\d+\.pattern': .* too complex/,
    );
  });
});

describe('a string’s share of the work budget for patterns', () => {
  const all = new Gbnf().patterns.left;
  const write = (gbnf: Gbnf, pattern: string): string[] => {
    const lost: string[] = [];
    limitedText(gbnf, { patterns: [pattern], format: undefined, min: 0, max: Infinity }, (key) => lost.push(key));
    return lost;
  };

  it('is small if only its length exceeds its format', () => {
    const gbnf = new Gbnf();
    const lost: string[] = [];
    expect(limitedText(gbnf, { patterns: [], format: 'uri', min: 0, max: 487 }, (key) => lost.push(key))).toBeDefined();
    expect(lost).toEqual(['maxLength']);
    expect(all - gbnf.patterns.left).toBeLessThan(all / 5);
  });

  it('is the same for a cached pattern, so that earlier requests do not affect the result', () => {
    const left = Array.from({ length: 2 }, () => {
      const gbnf = new Gbnf();
      expect(write(gbnf, '^(Mon|Tue)[a-z]{1,60}$')).toEqual([]);
      return gbnf.patterns.left;
    });
    expect(left[0]).toBeLessThan(all - 500);
    expect(left[1]).toBe(left[0]);
  });

  it('is never the whole budget, however complex the pattern', () => {
    const gbnf = new Gbnf();
    expect(write(gbnf, '^(a?b?c?d?){99}$')).toEqual(['pattern']);
    expect(write(gbnf, '^[a-z]{2}$')).toEqual([]);
  });
});

it('a deeply nested pattern does not overflow the stack', () => {
  for (const pattern of ['^((a{1000}){15}){2}$', `^${'(a?){99}'.repeat(60)}`, `^${'(a*b*){99}'.repeat(30)}`])
    expect(() => jsonSchemaGrammar({ type: 'string', pattern }), pattern).toThrow(UnsupportedSchema);
});

it('refused patterns are cached, and evicted by their length', () => {
  const kept = new KeptAutomata();
  const long = (at: number): string[] => [`${at}${'x'.repeat(190_000)}`];
  const first = kept.of(long(0));
  expect(kept.of(long(0))).toBe(first);
  for (let at = 1; at < 100; at++) kept.of(long(at));
  expect(kept.size).toBeLessThanOrEqual(10_000_000);
  expect(kept.of(long(0))).not.toBe(first);
});
