/** The levels of reasoning effort that the APIs have, in ascending order. */
export const EFFORT_LEVELS = ['minimal', 'low', 'medium', 'high', 'xhigh', 'max'] as const;
export type EffortLevel = (typeof EFFORT_LEVELS)[number];

/** The levels that are assumed for a template that accepts any word. */
export const COMMON_LEVELS: readonly EffortLevel[] = ['low', 'medium', 'high'];

export function isLevel(effort: string | undefined): effort is EffortLevel {
  return EFFORT_LEVELS.some((level) => level === effort);
}

/** The levels in the order of their distance from `wanted`. Of two that are equally near, the higher comes first. */
export function nearestLevels(wanted: EffortLevel, levels: readonly EffortLevel[]): EffortLevel[] {
  const distance = (level: EffortLevel): number => Math.abs(EFFORT_LEVELS.indexOf(level) - EFFORT_LEVELS.indexOf(wanted));
  return levels.toReversed().sort((a, b) => distance(a) - distance(b));
}

/** The template variables that an effort sets. */
export const EFFORT_VARIABLES: ReadonlySet<string> = new Set(['enable_thinking', 'thinking', 'reasoning_effort']);
