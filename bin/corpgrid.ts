import { runBundle } from './launcher/run-bundle.js';

/** The entry point of the CLI. Exit codes: 0 done, 1 the work failed, 2 wrong usage or bad input, 3 cannot reach the grid, 130 interrupted. */
if (!(await runBundle({ mayBuild: true }))) await (await import('./main.ts')).runProgram();
