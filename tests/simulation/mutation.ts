/** A defect injected into the source, to check that the simulation detects it. */
export interface Mutation {
  readonly name: string;
  /** Relative to the project root. */
  readonly file: string;
  /** Occurs in the file exactly once. */
  readonly find: string;
  readonly replace: string;
}

/** The source with the defect. Throws if the text is missing or ambiguous, in which case the mutation needs an update. */
export function mutate(source: string, { name, file, find, replace }: Mutation): string {
  const places = source.split(find).length - 1;
  if (places !== 1) throw new Error(`the text of the mutation '${name}' occurs ${places} times in ${file}`);
  return source.replace(find, () => replace);
}
