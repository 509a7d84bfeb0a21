/** The levels of reasoning effort that the APIs have, in ascending order. */
export const EFFORT_LEVELS = ['minimal', 'low', 'medium', 'high', 'xhigh', 'max'] as const;
export type EffortLevel = (typeof EFFORT_LEVELS)[number];

/** The only levels of agents up to version 0.2.0, and those assumed for a template that accepts any word. */
export const COMMON_LEVELS: readonly EffortLevel[] = ['low', 'medium', 'high'];
