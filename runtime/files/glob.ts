/**
 * Glob patterns: `*`, `?`, `[a-z]`, `[!a-z]`, `**` as a whole path part, `{a,b}`, and `\` to escape. As in a shell, a wildcard does not
 * match a leading dot. Browser-safe.
 *
 * Glob libraries compile to backtracking regular expressions. Agents evaluate tenants' patterns, so this matcher instead takes time
 * proportional to the length of the pattern times the length of the path.
 */

const MAX_ALTERNATIVES = 64;

const STAR = Symbol('any run of items');
type Token<Item> = typeof STAR | ((item: Item) => boolean);

/** Makes a pattern that matches exactly this text. */
export function escapeGlob(text: string): string {
  return text.replaceAll(/[\\*?[\]{},]/g, '\\$&');
}

/** The one path that a pattern without wildcards matches; null if it has wildcards. */
export function literalOf(pattern: string): string | null {
  if (/[*?[{]/.test(pattern.replaceAll(/\\./gsu, ''))) return null;
  return partsOf(pattern.replaceAll(/\\(.)/gsu, '$1')).join('/');
}

/** The path that the parts of a pattern before its first wildcard name. Empty if it starts with one. */
export function literalStartOf(pattern: string): string {
  const parts = partsOf(pattern).map(literalOf);
  return parts.slice(0, parts.includes(null) ? parts.indexOf(null) : undefined).join('/');
}

/**
 * Compiles patterns to a test for relative paths. A path passes if any pattern matches all of it. `ignoresCase` applies to the parts that
 * have wildcards.
 */
export function globMatcher(patterns: readonly string[], { ignoresCase = false } = {}): (path: string) => boolean {
  const alternatives = patterns.flatMap((pattern) => alternativesOf(pattern));
  const compiled = alternatives.map((pattern) => partsOf(pattern).map((part) => partToken(part, ignoresCase)));
  return (path) => {
    const names = path.split('/');
    return compiled.some((tokens) => matches(tokens, names, isVisible));
  };
}

/**
 * The patterns that remain for the entries behind a link to a folder. As in bash, a `**` may end at the link unless it starts the pattern, and none
 * continues behind it. So the search ends also if links form a cycle.
 */
export function patternsBehind(patterns: readonly string[], link: string): string[] {
  const names = link.split('/');
  return patterns
    .flatMap((pattern) => alternativesOf(pattern))
    .flatMap((pattern) => {
      const parts = partsOf(pattern);
      const tokens = parts.map((part) => partToken(part, false));
      const endsAtLink = (count: number): boolean =>
        (count > 1 || !pattern.startsWith('**/')) && matches(tokens.slice(0, count), names, isVisible);
      return parts.flatMap((_, n) => (endsAtLink(n) ? parts.slice(n).join('/') : []));
    });
}

function isVisible(name: string): boolean {
  return !name.startsWith('.');
}

function partsOf(pattern: string): string[] {
  return pattern.split('/').filter((part) => part !== '' && part !== '.');
}

/** `reached[n]` says whether the tokens so far can match the first n items. */
function matches<Item>(tokens: readonly Token<Item>[], items: readonly Item[], starTakes: (item: Item) => boolean): boolean {
  let reached: boolean[] = [true, ...items.map(() => false)];
  for (const token of tokens) {
    const next = [token === STAR && reached[0] === true];
    for (const [n, item] of items.entries()) {
      next.push(token === STAR ? reached[n + 1] === true || (next[n] === true && starTakes(item)) : reached[n] === true && token(item));
    }
    if (!next.includes(true)) return false;
    reached = next;
  }
  return reached[items.length] === true;
}

/** One element of a pattern: an escaped character, a class with its negation and members, or any other character. */
const CHARACTER = /\\(.)|\[([!^]?)(\]?[^\]]*)\]|./gsu;

function partToken(part: string, ignoresCase: boolean): Token<string> {
  if (part === '**') return STAR;
  const literal = literalOf(part);
  if (literal !== null) return (name) => name === literal;
  const folded = (text: string): string => (ignoresCase ? text.toLowerCase() : text);
  const tokens = Array.from(folded(part).matchAll(CHARACTER), ([whole, escaped, negation, members]): Token<string> => {
    if (whole === '*') return STAR;
    if (whole === '?') return () => true;
    if (members === undefined) return (character) => character === (escaped ?? whole);
    const ranges = Array.from(members.matchAll(/(.)(?:-(.))?/gsu), ([, first = '', last = first]) => ({ first, last }));
    return (character) => ranges.some(({ first, last }) => first <= character && character <= last) === (negation === '');
  });
  const takesHidden = /^\\?\./.test(part);
  return (name) => (takesHidden || isVisible(name)) && matches(tokens, Array.from(folded(name)), () => true);
}

/** Expands braces that contain a comma, innermost first. Braces that would exceed the limit stay literal. */
export function alternativesOf(pattern: string, limit = MAX_ALTERNATIVES): string[] {
  const done: string[] = [];
  const open = [pattern];
  for (let text = open.pop(); text !== undefined; text = open.pop()) {
    const group = innermostGroup(text);
    if (group === null || done.length + open.length + group.choices.length > limit) done.push(text);
    else open.push(...group.choices.map((choice) => `${group.before}${choice}${group.after}`));
  }
  return done;
}

function innermostGroup(text: string): { before: string; choices: string[]; after: string } | null {
  let cuts: number[] = [];
  for (let at = 0; at < text.length; at++) {
    const character = text[at];
    if (character === '\\') at += 1;
    else if (character === '{') cuts = [at];
    else if (character === ',' && cuts.length > 0) cuts.push(at);
    else if (character === '}' && cuts.length < 2) cuts = [];
    else if (character === '}') {
      const ends = [...cuts.slice(1), at];
      return { before: text.slice(0, cuts[0]), choices: cuts.map((cut, n) => text.slice(cut + 1, ends[n])), after: text.slice(at + 1) };
    }
  }
  return null;
}
