import { createProgram } from './program.ts';
import { runCli } from './terminal/run-cli.ts';

/** The entry point of the CLI; its commands are listed in `program.ts`. Exit codes: 0 done, 1 the work failed, 2 wrong usage or bad input, 3 cannot reach the grid, 130 interrupted. */
const program = await createProgram(process.argv[2]);
await runCli(() => program.parseAsync(process.argv));
