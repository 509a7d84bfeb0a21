import { classOf, contentsOf } from './exact-values.ts';

/** What a schema has added to a payload. Such a value may be random or the time, so a retry gets that of the first try. */
export type Defaults = { readonly value: unknown } | { readonly parts: readonly (readonly [key: string, part: Defaults])[] };

const isPlain = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && ['Object', 'Array'].includes(classOf(value));

/** Leaves out what cannot be stored, such as a `URL`. */
export function defaultsIn(input: unknown, output: unknown, seen = new Set<unknown>()): Defaults | undefined {
  if (input === output) return undefined;
  if (input === undefined) {
    try {
      contentsOf(output, 'payload');
      return { value: output };
    } catch {
      return isPlain(output) ? defaultsIn({}, output, seen) : undefined;
    }
  }
  if (!isPlain(input) || !isPlain(output) || seen.has(output)) return undefined;
  seen.add(output);
  const parts = Object.entries(output).flatMap(([key, value]) => {
    const part = defaultsIn(input[key], value, seen);
    return part === undefined ? [] : [[key, part] as const];
  });
  return parts.length === 0 ? undefined : { parts };
}

/** A copy of the schema's output, which may be frozen, with these defaults in the places that it still has. */
export function withDefaults(output: unknown, defaults: Defaults): unknown {
  if ('value' in defaults) return defaults.value;
  if (!isPlain(output)) return output;
  const copy = (Array.isArray(output) ? output.slice() : { ...output }) as Record<string, unknown>;
  for (const [key, part] of defaults.parts) if (Object.hasOwn(copy, key)) copy[key] = withDefaults(copy[key], part);
  return copy;
}
