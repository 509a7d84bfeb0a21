/** A path or value as one word of a command that a message recommends. */
export function shellWord(text: string): string {
  return /^[\p{L}\p{N}_./:=+,@-]+$/u.test(text) ? text : `'${text.replaceAll("'", String.raw`'\''`)}'`;
}
