/** The commands that run from the client's JavaScript bundle. The others start programs or servers. */
export const BUNDLED_COMMANDS: readonly string[];
/** In a clone, each of these commands has a bundle of its own. The parameter `server` is one of them, or undefined for the client's bundle. */
export const SERVER_COMMANDS: readonly string[];
/** `own` is this user's bundle, and `folder` has its compile caches. They differ from `installed` in a clone that is not the user's. */
export function bundleFiles(server: string | undefined): { readonly installed: string; readonly folder: string; readonly own: string };
/** A bundle of the current sources, or undefined if there is none and none can be built. */
export function findBundle(server: string | undefined, mayBuild: boolean): { readonly code: string } | undefined;
/** A fingerprint of the file's metadata, which differs after every change of the file. */
export function stampOf(file: string): [ctimeMs: number, ...others: number[]];
/** Runs the command from the bundle, or resolves to false. `mayBuild`: the launcher has installed the packages that build the bundle. */
export function runBundle(options: { readonly mayBuild: boolean }): Promise<boolean>;
