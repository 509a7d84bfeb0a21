/** The external programs that CorpGrid runs: the types of `programs.js`. */

/** The arguments with which npm installs the packages of a lockfile. */
export const NPM_CI: readonly string[];
/** Arguments that override the flags of an outer npm. */
export const NPM_DEFAULTS: readonly string[];
export type ProgramName = 'node' | 'postgresql' | 'bubblewrap' | 'micromamba' | 'uv' | 'python' | 'crane' | 'converter';
/** The command with which an ordinary user installs micromamba where `findConda` finds it. */
export const INSTALL_MICROMAMBA: string;
/** The first of micromamba, mamba and conda that runs. */
export function findConda(): string | undefined;
/** The folder with the program's `bin`; undefined if it is not installed. */
export function findProgram(name: ProgramName): string | undefined;
/**
 * Returns the folder with the program's `bin`, and installs the program if necessary. That blocks the thread for up to a minute. Returns
 * undefined if the installation failed; stderr says why.
 */
export function installProgram(name: ProgramName): string | undefined;
