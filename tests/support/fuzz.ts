import * as fc from 'fast-check';
import type { z } from 'zod';

/** Generators of bad input for property tests. None of them produces a URL, so no test reaches another host. */

/** Stands for a deeply nested value until `toJson` writes it: JSON.stringify cannot. */
const NESTED = /"@nested (\d+) (array|object)"/g;

const ODD_TEXTS = [
  '',
  ' ',
  '\0',
  'a\0b',
  '\ud800',
  '\n',
  '../..',
  '%',
  '😀',
  '-1',
  '1e999',
  '__proto__',
  'constructor',
  "'; --",
  '{shard}',
  '#',
];
const ODD_NUMBERS = [0, -1, 1, 1.5, 2 ** 15, 2 ** 31, 2 ** 32, Number.MAX_SAFE_INTEGER, 2 ** 63, 1e308, -1e308, 1e-320];

export const oddText = fc.oneof(
  { weight: 6, arbitrary: fc.constantFrom(...ODD_TEXTS) },
  fc.string({ unit: 'binary', maxLength: 8 }),
  fc.constantFrom(100, 121, 3_000).map((length) => 'x'.repeat(length)),
);

export const oddValue: fc.Arbitrary<unknown> = fc.oneof(
  { weight: 4, arbitrary: oddText },
  { weight: 4, arbitrary: fc.constantFrom(...ODD_NUMBERS) },
  { weight: 2, arbitrary: fc.constantFrom(null, true, false, undefined, [], {}, [null], [[]]) },
  fc.tuple(fc.constantFrom(40, 210, 240, 20_000), fc.constantFrom('array', 'object')).map(([depth, kind]) => nested(depth, kind)),
  fc.jsonValue({ maxDepth: 2 }),
);

export function nested(depth: number, kind: 'array' | 'object' = 'array'): string {
  return `@nested ${depth} ${kind}`;
}

export function toJson(value: unknown): string {
  return (JSON.stringify(value) ?? '').replaceAll(NESTED, (_, depth: string, kind: string) =>
    kind === 'array'
      ? '['.repeat(Number(depth)) + ']'.repeat(Number(depth))
      : `${'{"a":'.repeat(Number(depth))}1${'}'.repeat(Number(depth))}`,
  );
}

type Path = readonly string[];

function isContainer(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !(value instanceof Uint8Array);
}

function pathsOf(value: unknown): Path[] {
  const inner = isContainer(value) ? Object.entries(value).flatMap(([key, member]) => pathsOf(member).map((path) => [key, ...path])) : [];
  return [[], ...inner];
}

function replaced(value: unknown, [key, ...rest]: Path, replacement: unknown): unknown {
  if (key === undefined) return replacement;
  if (!isContainer(value)) return value;
  const member = replaced(value[key], rest, replacement);
  return Array.isArray(value) ? value.map((old: unknown, i) => (String(i) === key ? member : old)) : { ...value, [key]: member };
}

/** A valid value with one or two of its parts replaced, or with a field added. Most of it stays valid, so it gets past the first check. */
export function mutated(sample: unknown): fc.Arbitrary<unknown> {
  const existing = fc.constantFrom(...pathsOf(sample));
  const added = fc.tuple(existing, oddText).map(([path, key]) => [...path, key]);
  const change = fc.tuple(fc.oneof({ weight: 6, arbitrary: existing }, added), oddValue);
  return fc
    .oneof({ weight: 3, arbitrary: fc.tuple(change) }, fc.tuple(change, change))
    .map((changes) => changes.reduce<unknown>((value, [path, replacement]) => replaced(value, path, replacement), sample));
}

/** The bytes with a few of the first `within` overwritten, and sometimes cut short. */
export function corrupted(bytes: Uint8Array, within = bytes.length): fc.Arbitrary<Uint8Array> {
  const patch = fc.oneof(fc.uint8Array({ minLength: 1, maxLength: 8 }), fc.constantFrom(new Uint8Array(8).fill(0xff), new Uint8Array(8)));
  const changes = fc.array(fc.tuple(fc.nat(Math.min(within, bytes.length - 8)), patch), { minLength: 1, maxLength: 4 });
  return fc.tuple(changes, fc.option(fc.nat(within), { freq: 2 })).map(([patches, end]) => {
    const copy = Uint8Array.from(bytes);
    for (const [at, value] of patches) copy.set(value, at);
    return copy.subarray(0, end ?? copy.length);
  });
}

/** Values that have a meaning in the running system, by field name. */
export type KnownValues = Readonly<Record<string, readonly unknown[]>>;

/** Values that a schema accepts, with odd texts and extreme numbers wherever it allows them. New fields are covered without a change here. */
export function acceptedBy<T extends z.ZodType>(schema: T, known: KnownValues = {}): fc.Arbitrary<z.output<T>> {
  let rejected = 0;
  return candidates(schema, known).filter((value) => {
    const { error } = schema.safeParse(value);
    rejected = error === undefined ? 0 : rejected + 1;
    // fast-check would retry for ever.
    if (rejected > 1_000) throw new Error(`the generator cannot satisfy the schema: ${error?.message}`);
    return error === undefined;
  }) as fc.Arbitrary<z.output<T>>;
}

function candidates(schema: z.core.$ZodType, known: KnownValues): fc.Arbitrary<unknown> {
  const { def } = (schema as z.core.$ZodTypes)['_zod'];
  const inner = (part: z.core.$ZodType): fc.Arbitrary<unknown> => candidates(part, known);
  const accepted = <V>(values: readonly V[]): V[] => values.filter((value) => (schema as z.ZodType).safeParse(value).success);
  switch (def.type) {
    case 'object':
      return fc.record(Object.fromEntries(Object.entries(def.shape).map(([name, part]) => [name, field(name, part, known)])), {
        noNullPrototype: true,
      });
    case 'union':
      return fc.oneof(...def.options.map(inner));
    case 'tuple':
      return fc.tuple(...def.items.map(inner));
    case 'array':
      return fc.array(inner(def.element), { maxLength: 3 });
    case 'record':
      return fc.dictionary(inner(def.keyType) as fc.Arbitrary<string>, inner(def.valueType), { maxKeys: 2, noNullPrototype: true });
    case 'catch':
    case 'optional':
    case 'readonly':
    case 'default':
      return fc.option(inner(def.innerType), { nil: undefined, freq: 2 });
    case 'nullable':
      return fc.option(inner(def.innerType));
    case 'pipe':
      return inner(def.in);
    case 'literal':
      return fc.constantFrom(...def.values);
    case 'enum':
      return fc.constantFrom(...Object.values(def.entries));
    case 'unknown':
      return fc.constantFrom(...accepted<unknown>([null, true, 1, 'a', ['a'], { a: { b: 1 } }]));
    case 'boolean':
      return fc.boolean();
    case 'custom':
      return fc.constantFrom(
        ...accepted<unknown>([new Uint8Array(), new Uint8Array(3), new Uint8Array(8).fill(0xff), [], [0], [1, 2 ** 31 - 1]]),
      );
    case 'number':
      return fc.constantFrom(...accepted([...ODD_NUMBERS, 2, 64, 0.5]));
    case 'string':
      return fc.constantFrom(...accepted([...ODD_TEXTS, ...WELL_FORMED_TEXTS]));
    default:
      throw new Error(`no generator for a schema of type ${def.type}`);
  }
}

/** One text for each format that the contract has. */
const WELL_FORMED_TEXTS = [
  '02:00:00:00:00:01',
  '192.0.2.0/24',
  'Sat-Sun 19:00-07:00',
  'a',
  '1',
  '2.34',
  'ab'.repeat(32),
  'ab'.repeat(64),
  'c0ffee00-0000-4000-8000-000000000001',
  'dev-0000000000',
  'noarch/a-1-0.conda',
  `a@sha256:${'ab'.repeat(32)}`,
];

function field(name: string, schema: z.core.$ZodType, known: KnownValues): fc.Arbitrary<unknown> {
  const values = known[name] ?? [];
  const generated = candidates(schema, known);
  return values.length === 0 ? generated : fc.oneof({ weight: 5, arbitrary: fc.constantFrom(...values) }, generated);
}
