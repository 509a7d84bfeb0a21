import { CommanderError } from 'commander';

import { useProxy } from '#runtime/net/proxy.ts';

import { createProgram } from './program.ts';
import { EXIT, exitCodeOf, printError } from './terminal/print.ts';

/** The entry point of the CLI; its commands are listed in `program.ts`. Exit codes: 0 done, 1 the work failed, 2 wrong usage or bad input, 3 cannot reach the grid, 130 interrupted. */
async function main(): Promise<void> {
  // A reader such as `head` may close the pipe early. The command continues, and its exit code still counts.
  for (const stream of [process.stdout, process.stderr]) {
    stream.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code !== 'EPIPE') throw error;
    });
  }
  const program = await createProgram(process.argv[2]);
  useProxy(process.env, (warning) => void process.stderr.write(`corpgrid: ${warning}\n`));
  try {
    await program.parseAsync(process.argv);
  } catch (error) {
    if (error instanceof CommanderError) {
      process.exitCode = error.exitCode === 0 ? EXIT.done : EXIT.usage;
      return;
    }
    printError(error);
    process.exitCode = exitCodeOf(error);
  }
}

await main();
