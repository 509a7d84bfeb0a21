/** The types of `report-wait.js`. */

/**
 * Writes "still TEXT (8 s)" to stderr every four seconds, until the returned function is called. A terminal gets one line that is rewritten.
 * Steps may be nested.
 */
export function reportWait(text: string, everyMs?: number): () => void;
/** `reportWait` for a step that blocks the thread. */
export function whileReporting<T>(text: string, step: () => T): T;
