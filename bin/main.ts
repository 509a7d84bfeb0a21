import { createProgram } from './program.ts';
import { runCli } from './terminal/run-cli.ts';

/** Runs this process's command line, from the sources or from their bundle. The commands are listed in `program.ts`. */
export async function runProgram(): Promise<void> {
  const program = await createProgram(process.argv[2]);
  await runCli(() => program.parseAsync(process.argv));
}
