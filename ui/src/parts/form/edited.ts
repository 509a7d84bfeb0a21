/** The fields of `after` that differ from `before`. A form sends only these, so that it undoes no change that was made since it opened. */
export function edited<T extends object>(before: NoInfer<T>, after: T): Partial<T> {
  const isEdited = ([name, value]: [string, unknown]): boolean => JSON.stringify(value) !== JSON.stringify(Reflect.get(before, name));
  return Object.fromEntries(Object.entries(after).filter(isEdited)) as Partial<T>;
}
