/** The types of `rename-sync.js`. */

/** The errors of a rename while another process has the file open. */
export const IN_USE: ReadonlySet<string | undefined>;
/** The delays between the tries of a rename, about three seconds in all. */
export const DELAYS_MS: readonly number[];
export function renameSync(from: string, to: string, delaysMs?: readonly number[]): void;
