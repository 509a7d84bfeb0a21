import ignore from 'ignore';

/**
 * Turns a job's `exclude` into a test of a path relative to the working directory, with `/` between its parts and after a folder. The
 * patterns are those of `.gitignore`: one without a slash matches at any depth, and everything below a matching folder matches too.
 */
export function excludedBy(patterns: readonly string[] = []): (name: string) => boolean {
  if (patterns.length === 0) return () => false;
  // A shell completes `./name`, and a file's name may start with `#`.
  const lines = patterns.map((pattern) => pattern.replace(/^\.\//, '/').replace(/^#/, '\\#'));
  const rules = ignore({ ignorecase: false, allowRelativePaths: true }).add(lines);
  return (name) => name !== '' && rules.ignores(name);
}

/** The same test for a path that starts with `../`. A wildcard must not match `..`, so a pattern counts only if it goes up as far. */
export function excludedOutsideBy(patterns: readonly string[] = []): ((name: string) => boolean) | undefined {
  const upOf = (text: string): string => /^(\.\.\/)*/.exec(text)?.[0] ?? '';
  const groups = Map.groupBy(patterns, upOf);
  groups.delete('');
  const tests = new Map(Array.from(groups, ([up, own]) => [up, excludedBy(own)]));
  return tests.size === 0 ? undefined : (name) => tests.get(upOf(name))?.(name) === true;
}

/** The test for a path that starts with `../`, by the patterns that match at any depth: those without a slash, or that start with `**`. */
export function excludedAnywhereBy(patterns: readonly string[] = []): (name: string) => boolean {
  const matches = excludedBy(patterns.filter((pattern) => /^!?\*\*\//.test(pattern) || !/\/./.test(pattern)));
  return (name) => matches(name.replace(/^(\.\.(\/|$))+/, ''));
}
