import { GridError } from '#runtime/errors.ts';
import { alternativesOf } from '#runtime/files/glob.ts';

/** What other glob dialects read differently: `+(a|b)`, `{1..9}`, `[[:digit:]]`, braces that did not expand, `..`, and `/` or `.` at an end. */
const UNSUPPORTED = /[?*+@!]\(|\{.*(\.\.|,).*\}|\[:\w+:\]|(^|\/)\.\.(\/|$)|^\.?\/|\/\.?$/;

/**
 * Turns `include` or `exclude` of `shards.files` into patterns for `globMatcher`. A backslash separates folders, and `a/**` does not match
 * a file `a`.
 *
 * @throws GridError BAD_SPEC for a pattern that might select other files than its author meant
 */
export function filesPatterns(patterns: readonly string[]): string[] {
  return patterns.flatMap((pattern) => {
    const alternatives = alternativesOf(pattern.replaceAll('\\', '/'), Infinity);
    if (pattern.includes('${') || alternatives.some((one) => UNSUPPORTED.test(one))) {
      const fix = 'write a path below the root with *, ?, [a-z], {a,b} and **, without ./ before it or / after it; write ( as [(]';
      throw new GridError('BAD_SPEC', `the pattern ${pattern} is not supported`, { path: 'shards.files', fix });
    }
    return alternatives.map((one) => one.replace(/\/\*\*$/, '/**/*'));
  });
}
