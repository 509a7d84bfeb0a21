import { either, literal } from './gbnf.ts';

/** Up to this many texts are written as plain alternatives, without sharing prefixes. */
const MAX_FLAT = 16;
/** Each level is a pair of parentheses, which the engine parses recursively. */
const MAX_LEVELS = 32;

export interface LiteralTree {
  readonly body: string;
  /** The most alternatives at one character. */
  readonly paths: number;
}

/** A rule body for one of these texts. Long lists share their prefixes, because the engine follows every alternative that fits so far. */
export function literalTree(texts: readonly string[]): LiteralTree {
  return subtree([...new Set(texts)], 0);
}

function subtree(texts: readonly string[], level: number): LiteralTree {
  if (texts.length <= MAX_FLAT || level === MAX_LEVELS) return { body: either(texts.map(literal)), paths: texts.length };
  const branches = Array.from(Map.groupBy(texts, (text) => text.codePointAt(0)).values(), (group): LiteralTree => {
    const prefix = commonPrefix(group);
    if (group.length === 1) return { body: literal(prefix), paths: 1 };
    const rest = subtree(
      group.map((text) => text.slice(prefix.length)),
      level + 1,
    );
    return { body: `${literal(prefix)} ${rest.body}`, paths: rest.paths };
  });
  return {
    body: either(branches.map(({ body }) => body)),
    paths: branches.reduce((widest, { paths }) => Math.max(widest, paths), branches.length),
  };
}

/** The prefix never ends inside a surrogate pair. */
function commonPrefix([first = '', ...others]: readonly string[]): string {
  let length = 0;
  for (const char of first) {
    const at = length;
    if (!others.every((text) => text.startsWith(char, at))) break;
    length += char.length;
  }
  return first.slice(0, length);
}
