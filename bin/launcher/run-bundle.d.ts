/** The commands that run from the CLI's JavaScript bundle. The others start programs or servers, or need Node 24. */
export const BUNDLED_COMMANDS: readonly string[];
export const BUNDLE_FILE: string;
/** A fingerprint of the file's metadata, which differs after every change of the file. */
export function stampOf(file: string): [ctimeMs: number, ...others: number[]];
/** Runs the command from the bundle, or resolves to false. `mayBuild`: this Node can run the sources, and so build the bundle. */
export function runBundle(options: { readonly mayBuild: boolean }): Promise<boolean>;
