/** The types of `node-flags.js`: Node's flags for a CLI command. */
export function nodeFlags(args: readonly string[], major?: number): string[];
/** Node's flags for `npm run simulate`. */
export function simulationFlags(major?: number): string[];
