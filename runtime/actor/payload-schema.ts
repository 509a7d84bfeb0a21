/** The part of the Standard Schema interface (standardschema.dev) that checks a payload. Zod, Valibot and ArkType implement it. */
export interface PayloadSchema<P = unknown> {
  readonly '~standard': { readonly validate: (value: unknown) => Validation<P> | Promise<Validation<P>> };
}

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

export type Validation<P = unknown> = { readonly value: P; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

/** The first issue of a payload, with a path such as `payload.items[2]`. */
export function firstIssue([issue]: readonly Issue[]): { readonly message: string; readonly path: string } {
  const keys = Array.from(issue?.path ?? [], (part) => (typeof part === 'object' ? part.key : part));
  const path = keys.map((key) => (typeof key === 'number' ? `[${key}]` : `.${String(key)}`)).join('');
  return { message: issue?.message ?? 'is invalid', path: `payload${path}` };
}
