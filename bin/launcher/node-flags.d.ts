/** Flags of Node for a command of the CLI: the types of `node-flags.js`. */
export function nodeFlags(args: readonly string[], major?: number): string[];
/** Flags of Node for `npm run simulate`. */
export function simulationFlags(major?: number): string[];
