/** The programs that CorpGrid runs and that are no libraries: the types of `programs.js`. */

/** The arguments with which npm installs the packages of a lockfile. */
export const NPM_CI: readonly string[];
export type ProgramName = 'node' | 'postgresql' | 'bubblewrap';
/**
 * The folder that holds the program's `bin`. Brings it when it is not there yet, which takes seconds to a minute and blocks the thread. Undefined when no
 * way led there; stderr says why.
 */
export function bringProgram(name: ProgramName): string | undefined;
