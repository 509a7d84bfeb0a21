import { COMMON_LEVELS, EFFORT_LEVELS, type EffortLevel } from '#contract/inference/reasoning-effort.ts';

/** A reasoning effort that no chat template knows. It shows whether a template copies the value or falls back to a default. */
const UNKNOWN_EFFORT = 'probeEffort';

/** An effort under each name that templates read it by. */
export function effortVariables(effort: string): Record<string, string> {
  return { reasoning_effort: effort, reasoning_strength: effort, thinking_effort: effort };
}

/**
 * The levels that a template has, in ascending order. Empty if the effort does not change its prompt.
 *
 * @param render gives a prompt with these variables, or the empty text if the template raises an error
 */
export function effortLevelsOf(render: (variables: object) => string): readonly EffortLevel[] {
  const promptAt = (effort: string): string => render({ thinking: true, ...effortVariables(effort) });
  const fallback = promptAt(UNKNOWN_EFFORT);
  if (fallback.toLowerCase().includes(UNKNOWN_EFFORT.toLowerCase())) return COMMON_LEVELS;
  const accepted = EFFORT_LEVELS.filter((level) => promptAt(level) !== '');
  const distinct = accepted.filter((level) => promptAt(level) !== fallback);
  // A template that tests only for `max` also has its ordinary prompt, which the common levels select.
  return distinct.length === 0 ? [] : accepted.filter((level) => distinct.includes(level) || COMMON_LEVELS.includes(level));
}
