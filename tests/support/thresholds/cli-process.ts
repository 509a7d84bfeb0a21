import { runProgram } from '#bin/main.ts';

/** The CLI from its sources, because lower.ts cannot change its bundle. */
await runProgram();
