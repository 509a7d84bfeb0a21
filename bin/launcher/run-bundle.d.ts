/** The first arguments that the bundle serves. The other commands start programs or servers, or need Node 24. */
export const BUNDLED_COMMANDS: readonly string[];
export const BUNDLE_FILE: string;
/** Differs after every change of the file. */
export function stampOf(file: string): [ctimeMs: number, ...others: number[]];
/** Resolves to false if it has not run the command. `mayBuild` says that the launcher's work is done: this Node can run the sources. */
export function runBundle(options: { readonly mayBuild: boolean }): Promise<boolean>;
