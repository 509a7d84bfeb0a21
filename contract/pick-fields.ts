/** The fields of `source` that the schema declares, except undefined ones. It does not validate them. */
export function pickFields<Shape extends object, T extends object>(schema: { shape: Shape }, source: T): Pick<T, keyof Shape & keyof T> {
  const names = Object.keys(schema.shape) as (keyof T)[];
  return Object.fromEntries(names.filter((name) => source[name] !== undefined).map((name) => [name, source[name]])) as T;
}
