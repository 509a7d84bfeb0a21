/** The external programs that CorpGrid runs: the types of `programs.js`. */

/** The arguments with which npm installs the packages of a lockfile. */
export const NPM_CI: readonly string[];
/** Arguments that override the flags of an outer npm. */
export const NPM_DEFAULTS: readonly string[];
/** The arguments with which a current Node runs the pinned npm, and installs it if necessary. */
export const PINNED_NPM: readonly string[];
export type ProgramName =
  | 'node'
  | 'npm'
  | 'postgresql'
  | 'bubblewrap'
  | 'perl'
  | 'micromamba'
  | 'uv'
  | 'python'
  | 'previous-python'
  | 'oldest-python'
  | 'crane'
  | 'converter';

export interface InstallMethod {
  /** The words that follow "Installing NAME" in the progress message. */
  readonly source: string;
  /** Creates the folder. @throws Error with the reason */
  install(folder: string): void;
}

export interface InstallOptions {
  /** The address of a mirror of conda-forge. */
  readonly channel?: string | undefined;
  /** The method to try when all built-in ones have failed. */
  readonly otherwise?: InstallMethod;
}

/** The first of the machine's micromamba, mamba and conda that runs, or else the micromamba in CorpGrid's cache. */
export function findConda(): string | undefined;
/** The environment for the machine's npm: its PATH lacks the Node that CorpGrid has installed, under which Debian's npm does not start. */
export function withoutOwnNode(): NodeJS.ProcessEnv;
/** The folder with the program's `bin`; undefined if it is not installed. */
export function findProgram(name: ProgramName): string | undefined;
/**
 * Returns the folder with the program's `bin`, and installs the program if necessary: with `findConda`, from the distribution or from npm,
 * in that order, until it runs. That blocks the thread for up to a minute. Returns undefined if the installation failed; stderr says why.
 */
export function installProgram(name: ProgramName, options?: InstallOptions): string | undefined;
