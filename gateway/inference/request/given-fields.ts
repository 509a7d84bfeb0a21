import { z } from 'zod';

/** The maximum number of field sets that get their own schema. Real clients use a few, but a client could send any number. */
const MAX_SETS = 64;

/**
 * Parses like the schema, with the same issues in the same order, but checks only the fields that are present. An endpoint has dozens of
 * fields and a request sets about five, so the full schema spends most of its time on absent ones.
 */
export function givenFields<S extends z.ZodObject<z.core.$ZodLooseShape, z.core.$strict>>(
  schema: S,
): (body: unknown) => z.ZodSafeParseResult<z.output<S>> {
  const fields = Object.entries<z.ZodType>(schema.shape);
  const known = new Set(Object.keys(schema.shape));
  const bySet = new Map<string, S>();

  /** Whether the field matters when it is absent: it is required, or has a default. */
  function readsAbsence(field: z.ZodType): boolean {
    const absent = field.safeParse(undefined);
    return !absent.success || absent.data !== undefined;
  }

  function schemaFor(body: object): S {
    const given = Object.keys(body);
    // The count distinguishes a name with a comma from two names.
    const set = `${given.length} ${given.join()}`;
    const narrow = bySet.get(set);
    if (narrow !== undefined) return narrow;
    if (bySet.size >= MAX_SETS || given.some((name) => !known.has(name))) return schema;
    const checked = fields.filter(([name, field]) => given.includes(name) || readsAbsence(field));
    // The type is unchanged, because the omitted fields are optional.
    const made = z.strictObject(Object.fromEntries(checked)) as unknown as S;
    bySet.set(set, made);
    return made;
  }

  return (body) => (typeof body === 'object' && body !== null ? schemaFor(body) : schema).safeParse(body);
}
