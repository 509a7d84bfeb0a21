import PATTERNS from '../../sdk/python/src/corpgrid/file_patterns.json' with { type: 'json' };

export { PATTERNS };

/**
 * One of the regular expressions by which clients and agents judge files and variables. Their file is in the Python package,
 * because a wheel can hold nothing from outside it. Each must mean the same in both languages, and paths have `/` between their parts.
 */
export function sharedPattern(name: keyof typeof PATTERNS): RegExp {
  const { anyOf, flags } = PATTERNS[name];
  return new RegExp(anyOf.join('|'), flags);
}
