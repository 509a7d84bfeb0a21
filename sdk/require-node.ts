import { IS_OLD_NODE, NODE_MAJOR } from '#runtime/programs/locations.js';

// The SDK's entry points import this first. `corpgrid/actors` does not, because it also runs in a deployment, under any Node.
if (IS_OLD_NODE) throw new Error(`The CorpGrid SDK needs Node ${NODE_MAJOR} or newer, and this is ${process.version}.`);
