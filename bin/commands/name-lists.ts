/** The names of a flag such as `--pools a,b`. One of the words in `empty` stands for no name. The grid checks the names. */
export function parseNames(text: string, ...empty: readonly string[]): string[] {
  return empty.includes(text) ? [] : text.split(',').map((name) => name.trim());
}
