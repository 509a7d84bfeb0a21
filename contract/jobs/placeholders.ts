/** `{name}` placeholders in the arguments, variables and output patterns of a job. */

/** Returns the defined name that the text between two braces refers to, or undefined. */
export type Resolve = (written: string) => string | undefined;

/** Braces after `$` belong to the shell or to another language. */
const PLACEHOLDER = /(?<!\$)\{([^{}\n]{1,200})\}/g;

/** Letter case matters only if the names differ in nothing else: spreadsheets often capitalise their headers. */
export function resolverOf(names: readonly string[]): Resolve {
  const exact = new Set(names);
  const folded = Map.groupBy(exact, (name) => name.toLowerCase());
  return (written) => {
    if (exact.has(written)) return written;
    const [only, ...others] = folded.get(written.toLowerCase()) ?? [];
    return others.length === 0 ? only : undefined;
  };
}

/** The texts between the braces of everything that might be a placeholder. */
export function placeholdersIn(template: string): string[] {
  return Array.from(template.matchAll(PLACEHOLDER), ([, written = '']) => written);
}

/** Fills in one pass, so a value that looks like a placeholder stays as it is. So does a placeholder without a value. */
export function fillPlaceholders(template: string, valueOf: (written: string) => string | undefined): string {
  return template.replaceAll(PLACEHOLDER, (whole, written: string) => valueOf(written) ?? whole);
}
